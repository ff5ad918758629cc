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

// Console serves the page and its API.
//
// The router can do more than its clients: it reaches the placement driver through firewalls, and
// has a node certificate. A browser also sends requests for any page that it shows. So a call of
// the API passes these checks, in this order:
//
//  1. It comes from the console's own page (checkOrigin).
//  2. The guard authenticates it, by a session, an Authorization header or a client certificate.
//  3. A caller that proved no identity is on this machine, or uses a name that the operator
//     listed (checkUnidentified). This stops DNS rebinding, and keeps an open cluster's topology
//     from clients that reach only routers.
//  4. The caller has the role that the route needs. Actions also need Options.Actions, because
//     even an administrator may have been kept from the placement driver on purpose.
//  5. A call to the placement driver names the caller, so the driver checks and audits it too.
//     Only the snapshot, which all callers share, is fetched as the router.
//
// The files of the page hold nothing about the cluster, and need no check.
type Console struct {
	config        Config
	sessions      *sessions
	snapshots     *snapshots
	namespaceList namespaceList
	traffic       *traffic
	// These limit the rate of two kinds of call that load the placement driver's coordinator. Each kind has its own
	// limit, so that viewers who ask for explanations cannot keep an administrator from acting.
	explanations, actions *rate.Limiter
}

// The console's calls to the placement driver are limited to this rate per second and this burst. The calls that
// fetch the cluster snapshot do not count.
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
	console.snapshots = &snapshots{driver: c.Driver, traffic: console.traffic, now: c.Now}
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

// call is one request to the API. Console.admit sets all fields after the field named action.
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
		// Do not return the parser's error, which would quote a part of the body.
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

// send writes a JSON body that is already in the given content encoding, if any. The body counts against the HTTP
// listener's memory budget until it is written.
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
