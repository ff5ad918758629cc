package console

import (
	"bytes"
	"encoding/json"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/rest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Console serves the web console: its page, and the API that the page calls.
//
// The API guards against two risks. A client could use the router's certificate and network access to reach the
// placement driver. And any web site could make a user's browser send requests here. So each call takes these steps:
//
//  1. checkOrigin verifies that the call comes from the console's own page.
//  2. The caller is authenticated by a login session, an Authorization header or a client certificate.
//  3. An anonymous caller must be on this machine, or use a host name from Options.Hosts (checkUnidentified). This
//     stops DNS rebinding, and hides the cluster's topology from ordinary clients.
//  4. The caller must have the role that the route needs. A change to the cluster also needs Options.Actions, so that
//     the console does not bypass a firewall around the driver by default.
//  5. The console calls the driver in the caller's name, so the driver checks and audits the call too. The router
//     uses its own name only to fill its caches of the cluster's state, events and namespaces.
//
// The page's static files hold nothing about the cluster, and need no check.
type Console struct {
	config        Config
	sessions      *sessions
	stateCache    *stateCache
	namespaceList namespaceList
	eventList     eventList
	traffic       *traffic
	// These limit the rate of the console's calls to the placement driver. "explanations" covers requests to explain
	// scheduling decisions, and "actions" covers changes to the cluster. With one shared limit, many requests for
	// explanations could block an administrator's change.
	explanations, actions *rate.Limiter
}

// These are the rate limit, in calls per second, and the burst size for the console's calls to the placement driver.
// They apply separately to changes of the cluster, and to requests that explain a scheduler's decisions. Calls that
// refresh the console's caches are not limited.
const (
	driverCallRate  = 5
	driverCallBurst = 20
)

// New returns a Console and registers its metrics.
func New(c Config) *Console {
	console := &Console{
		config:       c,
		sessions:     newSessions(c.Now),
		traffic:      &traffic{source: c.Requests},
		explanations: rate.NewLimiter(driverCallRate, driverCallBurst),
		actions:      rate.NewLimiter(driverCallRate, driverCallBurst),
	}
	console.stateCache = &stateCache{driver: c.Driver, traffic: console.traffic, now: c.Now}
	c.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_router_console_sessions", Help: "Logins to the console that have not ended.",
	}, func() float64 { return float64(console.sessions.count()) }))
	return console
}

// Handler returns the handler of all paths below rest.ConsolePath.
func (c *Console) Handler(host rest.Host) http.Handler {
	mux := http.NewServeMux()
	for _, route := range c.routes() {
		mux.HandleFunc(route.method+" "+apiPath+route.path, func(w http.ResponseWriter, r *http.Request) {
			call := &call{w: w, r: r, host: host, action: route.method + " " + apiPath + route.path}
			d := c.admit(call, route.needs)
			if d == nil {
				d = route.serve(call)
			}
			if d != nil {
				host.Refuse(w, d)
			}
		})
	}
	mux.Handle("GET "+rest.ConsolePath, newAssets())
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isolate(w.Header())
		mux.ServeHTTP(w, r)
	})
}

// call is one request to the web console's API. Console.admit fills in the fields that describe the caller.
type call struct {
	w      http.ResponseWriter
	r      *http.Request
	host   rest.Host
	action string // the call's name in the audit log

	session       string // the token of the caller's session, or empty
	authorization string // the Authorization header of the request, or the one stored in its session
	caller        *guard.Caller
	standing      guard.Standing
}

// maxBodyBytes bounds the body of a request. It has room for the longest password with every byte escaped.
const maxBodyBytes = 8 << 10

// decode reads a JSON body. An unknown field is an error, so that a misspelt field cannot silently change what the
// request does.
func (c *call) decode(into any) *kvpb.ErrorDetail {
	body, d := c.host.ReadBody(c.w, c.r, maxBodyBytes)
	if d != nil {
		return d
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if !json.Valid(body) {
		// Do not return the parser's error. It would quote from the body, which may hold a password.
		return invalid("the body is not one JSON value")
	}
	if err := decoder.Decode(into); err != nil {
		return invalid("the body does not fit this route: %v", err)
	}
	return nil
}

func (c *call) reply(body any) *kvpb.ErrorDetail {
	encoded, err := json.Marshal(body)
	if err != nil {
		return kvpb.Detail(kvpb.Reason_REASON_FAULT, "encode the response: %v", err)
	}
	return c.send(encoded, "")
}

// send writes a JSON response. If the body is compressed, the second argument names the encoding, such as "gzip". The
// body counts against the HTTP listener's memory budget until it is written.
func (c *call) send(body []byte, encoding string) *kvpb.ErrorDetail {
	release, d := c.host.Reserve(len(body))
	if d != nil {
		return d
	}
	defer release()
	c.w.Header().Set("Content-Type", "application/json")
	if encoding != "" {
		c.w.Header().Set("Content-Encoding", encoding)
	}
	_, _ = c.w.Write(body) // an error only means that the client has gone
	return nil
}

func invalid(format string, args ...any) *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, format, args...)
}
