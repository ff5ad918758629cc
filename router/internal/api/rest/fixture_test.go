package rest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/gorillamux"
	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a server with a fake store, and a client that checks every response against
// openapi.json.
type fixture struct {
	*store
	t      *testing.T
	url    string
	server *Server
	client *http.Client
	router routers.Router
}

func open(t *testing.T, c Config) *fixture {
	t.Helper()
	h := &fixture{store: newStore(), t: t, client: &http.Client{
		Transport:     nettest.HTTPClient().Transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	c.KV, c.Addr, c.Listen = h.store, "127.0.0.1:0", nettest.Listen
	// Only a test that sets a timeout expects it to pass.
	c.HeaderTimeout, c.BodyTimeout = cmp.Or(c.HeaderTimeout, time.Minute), cmp.Or(c.BodyTimeout, time.Minute)
	server, err := Listen(c)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve() }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		server.Drain(ctx)
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	h.server, h.url = server, "http://"+server.Addr()
	if h.router, err = gorillamux.NewRouter(readDocument(t)); err != nil {
		t.Fatal(err)
	}
	return h
}

func readDocument(t *testing.T) *openapi3.T {
	t.Helper()
	doc, err := openapi3.NewLoader().LoadFromData(document)
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

// got is an answer, read to its end.
type got struct {
	status int
	header http.Header
	body   string
}

// do asks; header lines are "Name: value".
func (h *fixture) do(method, path, body string, header ...string) got {
	h.t.Helper()
	r, err := http.NewRequest(method, h.url+path, strings.NewReader(body))
	if err != nil {
		h.t.Fatal(err)
	}
	for _, line := range header {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Add(name, value)
	}
	answer, err := h.client.Do(r)
	if err != nil {
		h.t.Fatal(err)
	}
	defer answer.Body.Close()
	read, err := io.ReadAll(answer.Body)
	// Only a scan that fails midway aborts its response, and it must.
	mustAbort := h.failing != nil && answer.StatusCode == http.StatusOK && strings.HasPrefix(path, "/v1/scan")
	if (err != nil) != mustAbort {
		h.t.Fatalf("%s %s: reading the response gave %v", method, path, err)
	}
	g := got{answer.StatusCode, answer.Header, string(read)}
	// Only a value may be stored by a cache, which must revalidate it by its ETag.
	caching := "no-store"
	if (method == http.MethodGet || method == http.MethodHead) && g.status < http.StatusBadRequest && g.header.Get("ETag") != "" {
		caching = "no-cache"
	}
	if have := g.header.Get("Cache-Control"); have != caching {
		h.t.Errorf("%s %s: %d with Cache-Control %q, want %q", method, path, g.status, have, caching)
	}
	if strings.HasPrefix(path, "/v1/") && method != http.MethodHead && g.header.Get("Content-Type") != lines {
		h.check(r, g)
	}
	return g
}

// check holds an answer against the document.
func (h *fixture) check(r *http.Request, g got) {
	h.t.Helper()
	// The library's routes know no key with a slash.
	if key, ok := strings.CutPrefix(r.URL.Path, "/v1/kv/"); ok {
		r.URL.Path, r.URL.RawPath = "/v1/kv/"+strings.ReplaceAll(key, "/", "_"), ""
	}
	route, params, err := h.router.FindRoute(r)
	if err != nil {
		if g.status != http.StatusNotFound && g.status != http.StatusMethodNotAllowed && g.status != http.StatusBadRequest {
			h.t.Errorf("%s %s: %d, and the document does not know it: %v", r.Method, r.URL, g.status, err)
		}
		return
	}
	answer := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: &openapi3filter.RequestValidationInput{Request: r, PathParams: params, Route: route},
		Status:                 g.status, Header: g.header,
		Options: &openapi3filter.Options{IncludeResponseStatus: true},
	}
	answer.SetBodyBytes([]byte(g.body))
	if err := openapi3filter.ValidateResponse(context.Background(), answer); err != nil {
		h.t.Errorf("%s %s: %d %s\nis not as the document says: %v", r.Method, r.URL, g.status, g.body, err)
	}
}

// want fails the test unless the answer has this status.
func (g got) want(t *testing.T, status int) got {
	t.Helper()
	if g.status != status {
		t.Fatalf("%d, want %d: %s", g.status, status, g.body)
	}
	return g
}

// says fails the test unless the body is this JSON, the version aside.
func (g got) says(t *testing.T, want string) got {
	t.Helper()
	var have, should any
	if err := json.Unmarshal([]byte(g.body), &have); err != nil {
		t.Fatalf("%v in %s", err, g.body)
	}
	if err := json.Unmarshal([]byte(want), &should); err != nil {
		t.Fatal(err)
	}
	a, _ := json.Marshal(have)
	b, _ := json.Marshal(should)
	if !bytes.Equal(a, b) {
		t.Errorf("have %s\nwant %s", a, b)
	}
	return g
}

func (g got) reason() string {
	var f failed
	_ = json.Unmarshal([]byte(g.body), &f)
	return f.Error.Kind + " " + f.Error.Reason
}

func (g got) message() string {
	var f failed
	_ = json.Unmarshal([]byte(g.body), &f)
	return f.Error.Message
}

// The document is valid and lists exactly the served routes.
func TestOpenAPIDocumentMatchesRoutes(t *testing.T) {
	doc := readDocument(t)
	if err := doc.Validate(context.Background()); err != nil {
		t.Fatal(err)
	}
	h, err := newHandler(Config{KV: newStore()})
	if err != nil {
		t.Fatal(err)
	}
	var served, listed []string
	for _, r := range h.routes() {
		served = append(served, r.method+" "+strings.ReplaceAll(r.pattern, "...", ""))
	}
	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			listed = append(listed, method+" "+path)
		}
	}
	slices.Sort(served)
	slices.Sort(listed)
	if !slices.Equal(served, listed) {
		t.Errorf("served %v\nlisted %v", served, listed)
	}
	for _, r := range h.originalRoutes() {
		if doc.Paths.Value(r.pattern) != nil {
			t.Errorf("the document lists %s, a route of the original Miruvor", r.pattern)
		}
	}
}
