package rest

import (
	"bufio"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
)

// oneWrite is valid as a batch and as a value.
const oneWrite = `{"operations":[{"op":"put","key":"k","value":"v"}]}`

// everyRoute lists the routes with k for each wildcard.
func (h *fixture) everyRoute() []route {
	served := h.server.http.Handler.(*handler)
	all := append(served.routes(), served.originalRoutes()...)
	for i := range all {
		all[i].pattern = strings.NewReplacer("{key...}", "k", "{key}", "k", "{value}", "k", "{$}", "").Replace(all[i].pattern)
	}
	return all
}

// headersAbout lists headers that describe a body, by the status that they lead to.
func headersAbout(body string) map[int][]string {
	m, s := md5.Sum([]byte(body)), sha256.Sum256([]byte(body))
	md, sha := base64.StdEncoding.EncodeToString(m[:]), base64.StdEncoding.EncodeToString(s[:])
	return map[int][]string{
		http.StatusOK: {
			"Content-Encoding: Identity", "Content-Transfer-Encoding: binary", "Content-Type: application/x-www-form-urlencoded",
			"Content-Type: text/plain; charset=ISO-8859-1", "Content-MD5: " + md, "Digest: SHA-256=" + sha,
			"Content-Digest: new=:AA==:, sha-256=:" + sha + ":", "Repr-Digest: sha-256=:" + sha + ":",
		},
		http.StatusUnsupportedMediaType: {
			"Content-Encoding: gzip", "Content-Encoding: new", "Content-Encoding: identity, br", "Content-Encoding: identity\nContent-Encoding: deflate",
			"Content-Transfer-Encoding: base64", "Content-Type: multipart/form-data; boundary=x", "Content-Type: Multipart/Mixed",
		},
		http.StatusBadRequest: {
			"Content-Range: bytes 0-1/9", "Content-MD5: " + sha, "Digest: md5=" + md + ",sha=" + md,
			"Content-Digest: sha-512=:" + sha + ":", "Content-Digest: new=:AA==:", "Repr-Digest: sha-256",
		},
	}
}

func TestHeadersAboutTheBodyAreObeyedOrRefused(t *testing.T) {
	h := open(t, Config{})
	for path, item := range readDocument(t).Paths.Map() {
		body := oneWrite
		if path == "/v1/txn" {
			body = strings.Replace(body, "operations", "then", 1)
		}
		for method, op := range item.Operations() {
			if op.RequestBody == nil {
				continue
			}
			for status, all := range headersAbout(body) {
				for _, header := range all {
					h.data.Clear()
					got := h.do(method, strings.ReplaceAll(path, "{key}", "k"), body, strings.Split(header, "\n")...)
					ok := status == http.StatusOK
					offers := !ok && strings.HasPrefix(header, "Content-Encoding")
					if got.status != status || (h.data.Len() > 0) != ok || (got.header.Get("Accept-Encoding") == "identity") != offers {
						t.Errorf("%s %s with %q: %v and %d rows, want %d", method, path, header, got, h.data.Len(), status)
					}
				}
			}
		}
	}
	h.do("POST", "/v1/batch", `{"operations":[{"op":"get","key":"é"}]}`, "Content-Type: application/json; charset=latin1").want(t, http.StatusUnsupportedMediaType)
}

func TestNoRouteIgnoresACondition(t *testing.T) {
	h := open(t, Config{})
	version := h.do("PUT", "/v1/kv/k", "1").header.Get("ETag")
	for _, r := range h.everyRoute() {
		for _, header := range []string{`If-Match: "1"`, "If-Match: ", "If-None-Match: *", "If-Unmodified-Since: Sat, 29 Oct 1994 19:43:31 GMT"} {
			h.do(r.method, r.pattern, "", header)
			h.do(r.method, r.pattern, oneWrite, header)
			if h.do("GET", "/v1/kv/k", "").header.Get("ETag") != version {
				t.Fatalf("%s %s wrote despite %s", r.method, r.pattern, header)
			}
		}
	}
	h.do("DELETE", "/v1/kv/k", `{"if_version":"1"}`).want(t, http.StatusBadRequest)
	h.do("DELETE", "/v1/kv/k", `{}`).says(t, `{"applied":true,"existed":true}`)
}

// fixture.do checks Cache-Control, here and in all other tests.
func TestEveryResponseStatesItsCacheability(t *testing.T) {
	h := open(t, Config{})
	for _, r := range append(h.everyRoute(), route{method: "GET", pattern: "/nowhere"}, route{method: "PATCH", pattern: "/v1/scan"}) {
		for _, header := range []string{"Accept: */*", "Range: bytes=0-0", "Range: bytes=9-", "If-None-Match: *", `If-Match: "1"`} {
			h.do("DELETE", "/v1/kv/k", "")
			h.do(r.method, r.pattern, "", header)
			h.do("PUT", "/v1/kv/k", "12")
			h.do(r.method, r.pattern, "", header)
		}
	}
}

// statusOf reads a whole response, and any "100 Continue" before it.
func statusOf(t *testing.T, c net.Conn) int {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	for from := bufio.NewReader(c); ; {
		answer, err := http.ReadResponse(from, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadAll(answer.Body)
		if answer.Body.Close(); err != nil {
			t.Fatal(err)
		}
		if answer.StatusCode != http.StatusContinue {
			return answer.StatusCode
		}
	}
}

// Python's http.client, among others, reads only after it has sent the whole body.
func TestAClientThatSendsBeforeItReadsGetsTheRefusal(t *testing.T) {
	h := open(t, Config{MaxValueBytes: 1000, MaxBatchBytes: 1000, BodyTimeout: time.Minute})
	body := make([]byte, 16<<20) // more than the kernel buffers
	sized := fmt.Sprintf("Content-Length: %d\r\n\r\n", len(body))
	for head, want := range map[string]int{
		"PUT /v1/kv/k HTTP/1.1":                               http.StatusRequestEntityTooLarge,
		"POST /v1/batch HTTP/1.1":                             http.StatusRequestEntityTooLarge,
		"PUT /v1/kv/k HTTP/1.1\r\nContent-Encoding: gzip":     http.StatusUnsupportedMediaType,
		"PUT /v1/kv/k HTTP/1.1\r\nSec-Fetch-Site: cross-site": http.StatusForbidden,
		"PUT /v1/kv/k HTTP/1.1\r\nIf-Match: x":                http.StatusBadRequest,
		"POST /v1/increment/k HTTP/1.1":                       http.StatusBadRequest,
		"POST /v1/kv/k HTTP/1.1":                              http.StatusMethodNotAllowed,
		"PUT /nowhere HTTP/1.1":                               http.StatusNotFound,
	} {
		for start, end := range map[string]string{
			sized: "", "Connection: close\r\n" + sized: "", "Expect: 100-continue\r\n" + sized: "",
			fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", len(body)):                         "\r\n0\r\n\r\n",
			fmt.Sprintf("Expect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n", len(body)): "\r\n0\r\n\r\n",
		} {
			c := dial(t, h, head+"\r\nHost: x\r\n"+start)
			if _, err := (&net.Buffers{body, []byte(end)}).WriteTo(c); err != nil {
				t.Fatalf("%q, %q: %v", head, start, err)
			}
			if got := statusOf(t, c); got != want {
				t.Errorf("%q, %q: %d, want %d", head, start, got, want)
			}
			c.Close()
		}
	}
}

func TestAConnectionServesOnAfterAnInvitedBody(t *testing.T) {
	h := open(t, Config{})
	const head = "PUT /v1/kv/k HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\n"
	c := dial(t, h, "")
	for _, request := range []string{"Content-Length: 1\r\n\r\nv", "Transfer-Encoding: chunked\r\n\r\n1\r\nv\r\n0\r\n\r\n", "Content-Length: 1\r\n\r\nv"} {
		if _, err := io.WriteString(c, head+request); err != nil {
			t.Fatal(err)
		}
		if got := statusOf(t, c); got/100 != 2 {
			t.Fatalf("%q: %d", request, got)
		}
	}
}

func TestARefusalComesAtOnceAndDiscardingIsBounded(t *testing.T) {
	h := open(t, Config{BodyTimeout: time.Hour, ReadTimeout: time.Hour})
	const head = "PUT /v1/kv/k HTTP/1.1\r\nHost: x\r\nContent-Length: 9999999999\r\n\r\n"
	c := dial(t, h, head)
	if got := statusOf(t, c); got != http.StatusRequestEntityTooLarge {
		t.Error(got)
	}
	part := make([]byte, 1<<20)
	for sent := 0; ; sent += len(part) {
		if _, err := c.Write(part); err != nil {
			break
		}
		if sent > 4*maxLingerBytes {
			t.Fatalf("the server still reads after %d MiB", sent>>20)
		}
	}
	raw(t, open(t, Config{BodyTimeout: 50 * time.Millisecond}), head) // fails if the connection stays open
}

// pipeListener accepts one end of a net.Pipe, on which writes are never merged.
type pipeListener struct{ conn net.Conn }

func (l *pipeListener) Accept() (c net.Conn, err error) {
	if c, l.conn = l.conn, nil; c == nil {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (*pipeListener) Close() error   { return nil }
func (*pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func TestResponsesDoNotDependOnInputSplits(t *testing.T) {
	const host, chunked = " HTTP/1.1\r\nHost: x\r\n", "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\n"
	sized := fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(oneWrite), oneWrite)
	input := "PUT /v1/kv/k" + host + chunked + "\r\n" +
		"POST /v1/batch" + host + sized +
		"PUT /v1/kv/k" + host + "Content-Encoding: gzip\r\n" + sized +
		"PUT /v1/kv/k" + host + "Trailer: Content-Digest\r\n" + chunked + "Content-Digest: md5=:AA==:\r\n\r\n" +
		"GET /v1/kv/k" + host + "Connection: close\r\n\r\n"
	want := regexp.MustCompile(`(?s)^HTTP/1.1 200 .*HTTP/1.1 200 .*HTTP/1.1 415 .*HTTP/1.1 400 .*HTTP/1.1 200 .*\r\n\r\nv$`)
	for at := 1; at < len(input); at++ {
		h, err := newHandler(Config{KV: newStore(), BodyTimeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		client, server := net.Pipe()
		_ = http.Serve(&pipeListener{server}, h) // returns after the one connection is accepted
		go func() {
			_, _ = io.WriteString(client, input[:at])
			_, _ = io.WriteString(client, input[at:])
		}()
		if got, _ := io.ReadAll(client); !want.Match(got) {
			t.Fatalf("cut after %q:\n%s", input[:at], got)
		}
	}
}
