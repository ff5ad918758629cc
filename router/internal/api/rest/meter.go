package rest

import (
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/net/listen"
)

// meter holds the HTTP metrics. It has none for latency, which the router measures for all protocols together.
type meter struct {
	requests    *prometheus.CounterVec
	connections prometheus.Gauge
}

func newMeter(r prometheus.Registerer) *meter {
	m := &meter{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_router_http_requests_total", Help: "HTTP requests by route and status.",
		}, []string{"route", "status"}),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "miruvor_router_http_connections", Help: "Open HTTP connections.",
		}),
	}
	r.MustRegister(m.requests, m.connections)
	return m
}

// watch exports a counter of the listener's rejected connections. The listener rejects a connection when too many are
// open.
func (m *meter) watch(r prometheus.Registerer, c *listen.Limited) {
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "miruvor_router_http_connections_turned_away_total", Help: "HTTP connections rejected at --http-max-clients.",
	}, func() float64 { return float64(c.Rejected()) }))
}

// count returns a handler that serves a route, and counts its responses by status.
func (m *meter) count(r route, timeout time.Duration) http.Handler {
	name := r.method + " " + r.pattern
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		a := &responseWriter{ResponseWriter: w, timeout: timeout}
		// Clear the write deadline until the response begins. HTTP/2 enforces the deadline even while nothing is
		// being written, and would abort a request that takes long to execute.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
		// A scan that fails midway aborts its response with a panic.
		defer func() { m.requests.WithLabelValues(name, strconv.Itoa(max(a.status, http.StatusOK))).Inc() }()
		r.serve(a, request)
	})
}

// connection counts connections as they come and go.
func (m *meter) connection(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		m.connections.Inc()
	case http.StateClosed, http.StateHijacked:
		m.connections.Dec()
	}
}

// responseWriter records the status of a response. It restarts the write deadline when the response begins, so that
// the time spent executing the request does not count.
type responseWriter struct {
	http.ResponseWriter
	timeout time.Duration
	status  int // 0 until the header is written
}

// WriteHeader records the status and sends it.
func (a *responseWriter) WriteHeader(status int) {
	a.status = status
	if status >= http.StatusBadRequest {
		forbidCaching(a) // set Cache-Control again, because http.ServeContent removes it from error responses
	}
	_ = a.extend() // if this fails, the write that follows fails too
	a.ResponseWriter.WriteHeader(status)
}

// Write writes to the body. It first sends the status 200 if no status was sent yet.
func (a *responseWriter) Write(b []byte) (int, error) {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	return a.ResponseWriter.Write(b)
}

// extend restarts the write deadline.
func (a *responseWriter) extend() error {
	return http.NewResponseController(a.ResponseWriter).SetWriteDeadline(time.Now().Add(a.timeout))
}

// Unwrap lets http.ResponseController reach the connection.
func (a *responseWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }
