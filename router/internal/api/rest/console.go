package rest

import (
	"net/http"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// ConsolePath is the prefix of the paths that Config.Console serves.
const ConsolePath = "/console/"

// mountConsole adds the console's routes, to which the server's limits apply. The console authenticates its callers
// itself.
func (h *handler) mountConsole() {
	if h.config.Console == nil {
		return
	}
	console := h.config.Console(Host{h})
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
		h.mux.Handle(method+" "+ConsolePath, h.meter.count(route{method, ConsolePath, console.ServeHTTP}, h.config.WriteTimeout))
	}
}

// Host is the web console's handle on the HTTP server in which it runs. Through it, the console uses the server's
// authentication, routes, limits and error format.
type Host struct{ handler *handler }

// NewCaller identifies the sender of a request. It uses the given credentials in place of the request's own
// Authorization header.
func (h Host) NewCaller(r *http.Request, authorization string) *guard.Caller {
	port := h.handler.config.Port
	port.Protocol = protocol.Console
	return identify(port, r, authorization)
}

// ServeAPI lets the console pass a request to the router's HTTP API, such as GET /v1/scan.
func (h Host) ServeAPI(w http.ResponseWriter, r *http.Request) { h.handler.mux.ServeHTTP(w, r) }

// ReadBody reads a small request body within the server's timeouts. The returned bytes are not charged to any memory
// budget. So the given size limit is capped at budget.FreeBytes, the largest size that needs no charge.
func (h Host) ReadBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, *kvpb.ErrorDetail) {
	body, release, d := h.handler.body(w, r, min(limit, budget.FreeBytes), "body")
	if d == nil {
		release()
	}
	return body, d
}

// Reserve charges the bytes of a response to the memory budget of HTTP bodies.
func (h Host) Reserve(bytes int) (release func(), d *kvpb.ErrorDetail) {
	return h.handler.reserve(int64(bytes))
}

// Refuse sends an error in the JSON format of the HTTP API. Its 401 response offers only Bearer authentication,
// because offering Basic would make a browser open its own password dialog.
func (h Host) Refuse(w http.ResponseWriter, d *kvpb.ErrorDetail) {
	if d.Reason != kvpb.Reason_REASON_UNAUTHENTICATED {
		refuse(w, d)
		return
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="miruvor"`)
	reply(w, http.StatusUnauthorized, failed{failureOf(d)})
}
