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

	"github.com/miruvor/miruvor/internal/testutil/nettest"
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
	response, err := nettest.HTTPClient().Do(r)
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
