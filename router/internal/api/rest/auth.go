package rest

import (
	"net/http"

	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// The method "authenticated" adds authentication to a route. The returned route refuses an unknown caller before
// reading the body, and puts a known caller into the request's context. The two public routes, which only describe
// the API, are returned unchanged.
func (h *handler) authenticated(route route) route {
	if isPublic(route) {
		return route
	}
	serve := route.serve
	// The audit log gets the route's pattern, such as "/v1/kv/{key}", instead of the real URL path. The real path
	// could leak a user's data into the log.
	action := route.method + " " + route.pattern
	route.serve = func(w http.ResponseWriter, r *http.Request) {
		caller := identify(h.config.Port, r, r.Header.Get("Authorization"))
		if d := caller.Authenticate(action, r.PathValue("key")); d != nil {
			refuseRequest(w, r, d)
			return
		}
		if d := calls.ClaimConnection(caller, remoteOf(r)); d != nil {
			w.Header().Set("Connection", "close")
			refuseRequest(w, r, d)
			return
		}
		serve(w, r.WithContext(guard.With(r.Context(), caller)))
	}
	return route
}

func isPublic(r route) bool { return r.pattern == "/{$}" || r.pattern == "/v1/openapi.json" }

func identify(p calls.Port, r *http.Request, authorization string) *guard.Caller {
	return p.Identify(remoteAddr{r}, r.Context().Value(http.LocalAddrContextKey), r.TLS, authorization)
}

type remoteAddr struct{ request *http.Request }

func (a remoteAddr) String() string { return a.request.RemoteAddr }

// challenge tells the client that it may use Basic or Bearer authentication. Many clients send a password only after
// they have received these WWW-Authenticate headers.
func challenge(w http.ResponseWriter) {
	w.Header().Add("WWW-Authenticate", `Basic realm="miruvor", charset="UTF-8"`)
	w.Header().Add("WWW-Authenticate", `Bearer realm="miruvor"`)
}
