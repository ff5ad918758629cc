package tracking

import "github.com/prometheus/client_golang/prometheus"

// Stats holds a router's statistics on client-side caching (CLIENT TRACKING).
type Stats struct {
	Clients, Prefixes int
	// Keys counts the distinct tracked keys. Entries counts a key once for each client that tracks it.
	Keys, Entries int
	Bytes         int
	Invalidations int64
	Flushes       [numCauses]int64
}

// Stats returns the current statistics on tracked clients and keys.
func (t *Table) Stats() Stats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Stats{
		Clients: len(t.clients), Prefixes: len(t.prefixes), Keys: len(t.keys), Entries: t.entries,
		Bytes: t.keyBytes + t.prefixBytes, Invalidations: t.invalidations, Flushes: t.flushes,
	}
}

// Register adds the metrics. No metric names a key, because metrics can be read without credentials.
func (t *Table) Register(r prometheus.Registerer) {
	const prefix = "miruvor_router_tracking_"
	gauge := func(name, help string, value func(Stats) int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, func() float64 { return float64(value(t.Stats())) })
	}
	r.MustRegister(
		gauge("clients", "Redis connections with CLIENT TRACKING on.", func(s Stats) int { return s.Clients }),
		gauge("keys", "Keys that Redis clients may have cached, once for each connection.", func(s Stats) int { return s.Entries }),
		gauge("bytes", "Bytes that tracked keys and prefixes hold.", func(s Stats) int { return s.Bytes }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: prefix + "invalidations_total", Help: "Tracked keys that became stale, once for each connection.",
		}, func() float64 { return float64(t.Stats().Invalidations) }),
	)
	for cause, label := range [numCauses]string{Full: "full", Interrupted: "interrupted", Connection: "connection"} {
		r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: prefix + "flushes_total", Help: "Times that a Redis client was told to drop its whole cache, by cause.",
			ConstLabels: prometheus.Labels{"cause": label},
		}, func() float64 { return float64(t.Stats().Flushes[cause]) }))
	}
}
