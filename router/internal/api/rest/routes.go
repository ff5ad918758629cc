package rest

import (
	"net/http"
	"path"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// handler serves HTTP requests. It adds two limits across all connections, which net/http lacks: a memory budget for
// bodies, and a limit on HTTP/2 requests. Requests share nothing else.
//
// A request passes these steps. Refusals are sent as JSON, instead of net/http's plain text.
//
//  1. ServeHTTP checks the limits on connections and requests, the host, the origin and the path.
//  2. handler.authenticated identifies the caller. That happens before the body is read, so an unknown caller uses
//     none of the memory budget.
//  3. The route reads the body, charges it to the budget as it arrives, and parses the parameters.
//  4. The timeout starts, and Config.KV executes the request.
//  5. The route charges the values of the response to the budget, and sends the response.
//  6. handler.linger discards any unread body, because many clients read a refusal only after sending everything.
//
// Steps 1 to 3 change no data. After a write, step 5 must not fail, because the client would take the refusal to mean
// "no effect". If the values do not fit the budget, the response omits them instead.
type handler struct {
	config Config
	budget *budget.Budget
	// multiplexed bounds the HTTP/2 requests in flight. The limit on connections is not enough, because one
	// connection can carry hundreds of requests.
	multiplexed *budget.Budget
	meter       *meter
	mux         *http.ServeMux
	origin      *http.CrossOriginProtection
}

// requestBytes is roughly the memory that a small request uses, including its goroutine. The limit on concurrent
// HTTP/2 requests is Config.MaxBodyBytes divided by this value.
const requestBytes = 16 << 10

// route is one endpoint. Tests compare the routes with openapi.json.
type route struct {
	method, pattern string
	serve           http.HandlerFunc
}

func newHandler(c Config) (*handler, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	h := &handler{
		config: c, mux: http.NewServeMux(), meter: newMeter(c.Metrics),
		budget:      &budget.Budget{Max: c.MaxBodyBytes},
		multiplexed: &budget.Budget{Max: c.MaxBodyBytes / requestBytes},
		origin:      http.NewCrossOriginProtection(),
	}
	h.budget.Join(c.Memory.HTTP)
	h.multiplexed.Join(c.Memory.HTTPRequests)
	for _, r := range append(h.routes(), h.originalRoutes()...) {
		h.mux.Handle(r.method+" "+r.pattern, h.meter.count(h.authenticated(h.traced(r)), c.WriteTimeout))
	}
	h.mountConsole()
	return h, nil
}

// routes lists the endpoints. GET also serves HEAD.
func (h *handler) routes() []route {
	return []route{
		{"GET", "/v1/kv/{key...}", h.get},
		{"PUT", "/v1/kv/{key...}", h.put},
		{"DELETE", "/v1/kv/{key...}", h.delete},
		{"POST", "/v1/increment/{key...}", h.increment},
		{"GET", "/v1/collection/{key...}", h.collection},
		{"POST", "/v1/batch", h.batch},
		{"POST", "/v1/txn", h.txn},
		{"GET", "/v1/scan", h.scan},
		{"GET", watchPath, h.watch},
		{"GET", "/v1/openapi.json", serveDocument},
	}
}

// ServeHTTP dispatches a request or rejects it with a JSON error.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	noteInvitation(r)
	defer h.linger(w, r)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	forbidCaching(w)
	if d := h.config.RefuseSurplus(remoteOf(r)); d != nil {
		w.Header().Set("Connection", "close")
		refuseRequest(w, r, d)
		return
	}
	if r.ProtoMajor > 1 {
		if !h.multiplexed.TryAcquire(1) {
			d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "this router has %d HTTP/2 requests in flight, its maximum%s: send less at once",
				h.multiplexed.Limit(), h.multiplexed.Explain())
			d.RetryAfterMs = 100
			refuseRequest(w, r, d)
			return
		}
		defer h.multiplexed.Release(1)
	}
	if !h.admitHost(w, r) {
		return
	}
	// Reject cross-site writes from browsers.
	if err := h.origin.Check(r); err != nil {
		refuseAs(w, http.StatusForbidden, invalid("a page of another origin may not write here: %v", err))
		return
	}
	if escaped := r.URL.EscapedPath(); escaped != clean(escaped) {
		// Refuse the path, because net/http would redirect to its normalized form, which names a different key.
		refuse(w, invalid("the path %s has empty segments, or . or .. as segments: if they belong to the key, write / as %%2F and . as %%2E", escaped))
		return
	}
	if found, pattern := h.mux.Handler(r); pattern == "" {
		h.noRoute(w, r, found)
		return
	}
	h.mux.ServeHTTP(w, r)
}

// forbidCaching tells HTTP caches not to store a response. Without this header, a cache may keep a 404 or a scan's
// result for as long as it likes (RFC 9111, 4.2.2). Every response gets the header unless its handler overrides it.
func forbidCaching(w http.ResponseWriter) { w.Header().Set("Cache-Control", "no-store") }

// clean normalizes a URL path in the same way as http.ServeMux. For example, "/a//b/../c" becomes "/a/c".
func clean(escaped string) string {
	cleaned := path.Clean("/" + escaped)
	if strings.HasSuffix(escaped, "/") && cleaned != "/" {
		cleaned += "/"
	}
	return cleaned
}

// noRoute converts the mux's plain 404 or 405 to a JSON error.
func (h *handler) noRoute(w http.ResponseWriter, r *http.Request, found http.Handler) {
	status := &statusOnly{header: w.Header(), status: http.StatusNotFound}
	found.ServeHTTP(status, r)
	d := invalid("nothing is served at %s; GET /v1/openapi.json lists what is", r.URL.EscapedPath())
	if status.status == http.StatusMethodNotAllowed {
		d = invalid("%s is not served at %s, only %s", r.Method, r.URL.EscapedPath(), w.Header().Get("Allow"))
	}
	h.meter.requests.WithLabelValues("none", strconv.Itoa(status.status)).Inc()
	refuseAs(w, status.status, d)
}

// statusOnly is an http.ResponseWriter that records the status and headers, and discards the body.
type statusOnly struct {
	header http.Header
	status int
}

func (s *statusOnly) Header() http.Header         { return s.header }
func (s *statusOnly) WriteHeader(status int)      { s.status = status }
func (s *statusOnly) Write(b []byte) (int, error) { return len(b), nil }
