package etcd_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router"
)

func (p *port) request(method, path, body string, headers ...string) *http.Response {
	p.t.Helper()
	r, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+p.Router.EtcdAddr()+path, strings.NewReader(body))
	p.must(err)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	r.Close = true
	response, err := p.web.Do(r)
	p.must(err)
	p.t.Cleanup(func() { response.Body.Close() })
	return response
}

var varyingHeader = regexp.MustCompile(`"cluster_id":"7","member_id":"\d+",|,"raft_term":"1"`)

// tidy removes the spaces that protojson adds at random, and all of a header but its revision.
func tidy(text string) string {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(text)) != nil {
		return strings.TrimSpace(text)
	}
	return varyingHeader.ReplaceAllString(compact.String(), "")
}

func (p *port) http(method, path, body string, headers ...string) (int, string) {
	p.t.Helper()
	response := p.request(method, path, body, headers...) //nolint:bodyclose // request closes it.
	page, err := io.ReadAll(response.Body)
	p.must(err)
	return response.StatusCode, tidy(string(page))
}

// stream returns a function that reads the next line of a response, or "" at its end.
func (p *port) stream(path, body string) func() string {
	lines := bufio.NewScanner(p.request(http.MethodPost, path, body).Body) //nolint:bodyclose // request closes it.
	return func() string {
		lines.Scan()
		return tidy(lines.Text())
	}
}

func TestTheGatewayAnswersAsEtcdDoes(t *testing.T) {
	p := openPort(t, router.Config{EtcdMaxRequestBytes: 4096})
	for _, step := range []struct {
		call, body string
		code       int
		want       string
	}{
		{"GET /version", "", 200, `{"etcdcluster":"3.7.0","etcdserver":"3.7.0","storage":"3.7.0"}`},
		{"GET /health", "", 200, `{"health":"true","reason":""}`},
		{"GET /livez", "", 200, "ok"},
		{"GET /readyz", "", 200, "ok"},
		{"POST /v3/lease/grant", `{"TTL":900,"ID":"5","retry":null}`, 200, `{"header":{"revision":"1"},"ID":"5","TTL":"900"}`},
		{"POST /v3beta/kv/put", `{"key":"aw==","value":"dg==","lease":5}`, 200, `{"header":{"revision":"2"}}`},
		{
			"POST /v3/kv/txn", `{"compare":[{"key":"aw==","target":"MOD","mod_revision":2}],"success":[{"requestRange":{"key":"aw==","count_only":true}}]}`,
			200, `"succeeded":true,"responses":[{"response_range":{"header":{"revision":"2"},"count":"1"}}]}`,
		},
		{"POST /v3/lease/keepalive", `{"ID":5}`, 200, `{"result":{"header":{"revision":"2"},"ID":"5","TTL":"900"}}`},
		{"POST /v3alpha/kv/lease/leases", "", 200, `"leases":[{"ID":"5"}]`},
		{
			"POST /v3/kv/put", `{"key":"aw==","lease":6}`,
			404, `{"error":"etcdserver: requested lease not found","code":5,"message":"etcdserver: requested lease not found"}`,
		},
		{"POST /v3/auth/authenticate", `{"name":"ann","password":"secret"}`, 400, `"error":"etcdserver: authentication is not enabled","code":9`},
		{"POST /v3/kv/put", `{"key":`, 400, `"code":3`},
		{"POST /v3/kv/put", `{"key":"not base64"}`, 400, `"code":3`},
		{"POST /v3/kv/put", strings.Repeat(" ", 1100<<10), 400, "etcdserver: request is too large"},
		{"POST /v3/kv/put", strings.Repeat(" ", 8<<20), 400, "etcdserver: request is too large"}, // more than the sockets hold
		{"POST /v3/watch", `[]`, 400, `"grpc_code":3`},
		{"GET /v3/kv/range", "", 405, "POST"},
		{"POST /version", "", 405, "GET"},
		{"GET /v2/keys", "", 404, "v3 API"},
	} {
		method, path, _ := strings.Cut(step.call, " ")
		if code, page := p.http(method, path, step.body); code != step.code || !strings.Contains(page, step.want) {
			t.Errorf("%s %.80s: got %d %s, want %d %s", step.call, step.body, code, page, step.code, step.want)
		}
	}
}

func TestAJSONWatchLastsUntilItsLastWatchIsCanceled(t *testing.T) {
	p := openPort(t, router.Config{})
	p.must(p.put("k", "1"))
	p.must(p.put("k", "2"))
	p.http(http.MethodPost, "/v3/kv/compaction", `{"revision":3}`)
	const compacted = `{"create_request":{"key":"aw==","start_revision":1}}`
	await := func(next func() string, part string) {
		t.Helper()
		for line := next(); !strings.Contains(line, part); line = next() {
			if line == "" {
				t.Fatalf("the response ended before %s", part)
			}
		}
	}

	next := p.stream("/v3/watch", compacted)
	await(next, `"canceled":true,"compact_revision":"3"`)
	if line := next(); line != "" {
		t.Errorf("after its only watch, the response has %s", line)
	}

	next = p.stream("/v3/watch", compacted+`{"create_request":{"key":"aw==","start_revision":4}}`)
	await(next, `"canceled":true`)
	p.must(p.put("k", "3"))
	await(next, `"mod_revision":"4"`)
}

func TestPagesOfOtherSitesCannotUseTheGateway(t *testing.T) {
	p := openPort(t, router.Config{HTTPHosts: []string{"db.example.org"}})
	for _, c := range []struct {
		header, value string
		code          int
	}{
		{"Host", "db.example.org", 200},
		{"Host", "other.example.org", 403},
		{"Origin", "https://other.example.org", 403},
		{"Sec-Fetch-Site", "cross-site", 403},
	} {
		if code, page := p.http(http.MethodPost, "/v3/kv/put", `{"key":"aw=="}`, c.header, c.value); code != c.code {
			t.Errorf("%s: %s got %d %s", c.header, c.value, code, page)
		}
	}
}
