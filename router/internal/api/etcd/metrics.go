package etcd

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/listen"
)

// meter has the metrics of the port. They count gRPC and JSON together.
type meter struct {
	calls   *prometheus.CounterVec
	seconds *prometheus.HistogramVec
}

func newMeter(r prometheus.Registerer, port *listen.Limited) *meter {
	m := &meter{
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_router_etcd_calls_total", Help: "Ended calls of etcd's API, by method and gRPC code.",
		}, []string{"method", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "miruvor_router_etcd_call_seconds", Help: "Duration of the calls of etcd's API, apart from streams.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 16),
		}, []string{"method"}),
	}
	r.MustRegister(m.calls, m.seconds,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "miruvor_router_etcd_connections", Help: "Open connections of etcd's clients.",
		}, func() float64 { return float64(port.Open()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "miruvor_router_etcd_connections_turned_away_total", Help: "Connections rejected at --etcd-max-clients.",
		}, func() float64 { return float64(port.Rejected()) }),
	)
	// A dashboard finds both families before the first call.
	m.calls.WithLabelValues("Range", "OK")
	m.seconds.WithLabelValues("Range")
	return m
}

// count records the end of a unary call, and returns its error.
func (m *meter) count(of method, began time.Time, err error) error {
	m.seconds.WithLabelValues(of.name).Observe(time.Since(began).Seconds())
	return m.countStream(of, err)
}

func (m *meter) countStream(of method, err error) error {
	m.calls.WithLabelValues(of.name, statusOf(err).Code().String()).Inc()
	return err
}

// statusOf converts a handler's error as gRPC's server does.
func statusOf(err error) *status.Status {
	if s, ok := status.FromError(err); ok {
		return s
	}
	return status.FromContextError(err)
}
