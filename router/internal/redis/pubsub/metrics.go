package pubsub

import "github.com/prometheus/client_golang/prometheus"

// Register adds the metrics. No metric contains a channel name, because metrics can be read without credentials.
func (m *Mesh) Register(r prometheus.Registerer) {
	const prefix = "miruvor_router_pubsub_"
	counter := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: prefix + name + "_total", Help: help}, func() float64 { return float64(value()) })
	}
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + name, Help: help}, func() float64 { return float64(value()) })
	}
	r.MustRegister(
		counter("published", "Messages that clients of this router published.", m.published.Load),
		counter("deliveries", "Messages queued for subscribers of this router, once for each subscription.", m.hub.delivered.Load),
		counter("pattern_comparisons", "Times that a message's channel was compared with a pattern.", m.hub.triedPatterns.Load),
		counter("dropped", "Messages that could not be forwarded, once for each router.", m.dropped.Load),
		counter("slow_subscribers", "Subscribers disconnected for their backlog.", m.hub.evicted[TooSlow].Load),
		counter("interrupted_subscribers", "Subscribers disconnected because messages from another router were lost.", m.hub.evicted[MissedMessages].Load),
		gauge("subscribers", "Connections with subscriptions.", m.hub.countSubscribers),
		gauge("subscription_bytes", "Bytes that subscriptions hold.", m.hub.subscribed.Used),
		gauge("queued_bytes", "Bytes of messages that wait for subscribers.", m.hub.queued.Used),
		gauge("peers", "Other routers that receive messages in time.", func() int64 {
			return m.countPeers(func(p *peer) bool { return !p.isLagging() })
		}),
		gauge("lagging_peers", "Routers that the placement driver lists, and that are unreachable or late.", func() int64 {
			return m.countPeers(func(p *peer) bool { return p.listed && p.isLagging() })
		}),
	)
}

func (h *Hub) countSubscribers() int64 {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return int64(len(h.subscribers))
}

func (m *Mesh) countPeers(counts func(*peer) bool) (n int64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		if p.servesRedis && counts(p) {
			n++
		}
	}
	return n
}
