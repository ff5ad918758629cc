package rest

import (
	"net/http"
	"strconv"

	"github.com/miruvor/miruvor/router/internal/request/tracing"
)

// traced adds a tracing span to a route, for requests whose traceparent header is marked as sampled. The span is
// named after the route's pattern, because the real path may hold a key. Watches get no span, because they never end.
// Routes that need no credentials get no span either.
func (h *handler) traced(route route) route {
	if h.config.Tracer == nil || route.pattern == watchPath || isPublic(route) {
		return route
	}
	serve := route.serve
	name := route.method + " " + route.pattern
	route.serve = func(w http.ResponseWriter, r *http.Request) {
		span := h.config.Tracer.Start(r.Header.Get(tracing.Header), name)
		if span == nil {
			serve(w, r)
			return
		}
		defer func() { span.End(failedStatus(w)) }()
		serve(w, r.WithContext(tracing.With(r.Context(), span)))
	}
	return route
}

// failedStatus returns the HTTP status of a failed request, or "". A missing key or a condition that did not hold is
// a normal result, and not a failure.
func failedStatus(w http.ResponseWriter) string {
	a, ok := w.(*responseWriter)
	if !ok || a.status < http.StatusBadRequest || a.status == http.StatusNotFound || a.status == http.StatusPreconditionFailed {
		return ""
	}
	return strconv.Itoa(a.status)
}
