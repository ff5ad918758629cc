package watch

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

type metrics struct {
	changes, overflows, olderPages prometheus.Counter
	ended                          *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer, h *Hub) metrics {
	f := promauto.With(r)
	named := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "miruvor", Subsystem: "router", Name: name, Help: help}
	}
	f.NewGaugeFunc(prometheus.GaugeOpts(named("watches", "Open watches.")), func() float64 { return float64(h.index.len()) })
	f.NewGaugeFunc(prometheus.GaugeOpts(named("watch_ring_bytes", "Bytes of recent changes kept for watches that are behind.")), h.ringBytes)
	m := metrics{
		changes:    f.NewCounter(prometheus.CounterOpts(named("watch_changes_total", "Changes sent to watchers, records of the state included."))),
		overflows:  f.NewCounter(prometheus.CounterOpts(named("watch_overflows_total", "Times that a watch fell behind because its queue was full."))),
		olderPages: f.NewCounter(prometheus.CounterOpts(named("watch_older_pages_total", "Pages read from stores for watches behind the ring."))),
		ended: f.NewCounterVec(prometheus.CounterOpts(named("watches_ended_total",
			"Ended watches by outcome: closed, or the reason of the failure.")), []string{"outcome"}),
	}
	m.ended.WithLabelValues("closed")
	m.ended.WithLabelValues("history_gone") // start at zero, so that rate() sees the first increase
	return m
}

func (m *metrics) end(err error) {
	outcome := "closed"
	if d := kvpb.DetailOf(err); d != nil {
		outcome = strings.ToLower(kvpb.RowOf(d.Reason).Name())
	}
	m.ended.WithLabelValues(outcome).Inc()
}
