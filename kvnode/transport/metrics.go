package transport

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// drop is the reason for dropping a message.
type drop int

const (
	notDropped      drop = iota
	dropFull             // the queue is full
	dropUnreachable      // the store is not connected, or the stream broke
	dropNoAddress        // the store's address is unknown
	dropTooLarge         // the message does not fit in a frame
	dropType             // this type of message is never sent between stores
	dropAddress          // the envelope names the wrong sender or recipient
	dropReasons
)

func (d drop) String() string {
	return [dropReasons]string{"", "queue_full", "unreachable", "no_address", "too_large", "type", "address"}[d]
}

// meter holds the transport's metrics. Without a registry they are not exported.
type meter struct {
	framesSent, messagesSent, bytesSent             prometheus.Counter
	framesReceived, messagesReceived, bytesReceived prometheus.Counter
	messagesPerFrame                                prometheus.Histogram
	dropSent, dropReceived                          dropCounters
	sessions                                        prometheus.Counter
	refused                                         *prometheus.CounterVec
	connected                                       prometheus.Gauge
}

// dropCounters counts dropped messages by reason. The array saves looking up a metric by its label for each message.
type dropCounters [dropReasons]prometheus.Counter

func (c *dropCounters) of(d drop) prometheus.Counter { return c[d] }

func newMeter(registry prometheus.Registerer) *meter {
	f := promauto.With(registry)
	counter := func(name, help, direction string) *prometheus.CounterVec {
		return f.NewCounterVec(prometheus.CounterOpts{Namespace: "miruvor", Subsystem: "transport", Name: name, Help: help}, []string{direction})
	}
	frames := counter("frames_total", "Frames exchanged with other stores.", "direction")
	messages := counter("messages_total", "Raft messages exchanged with other stores.", "direction")
	bytes := counter("bytes_total", "Bytes of the frames exchanged with other stores.", "direction")
	m := &meter{
		framesSent: frames.WithLabelValues("sent"), framesReceived: frames.WithLabelValues("received"),
		messagesSent: messages.WithLabelValues("sent"), messagesReceived: messages.WithLabelValues("received"),
		bytesSent: bytes.WithLabelValues("sent"), bytesReceived: bytes.WithLabelValues("received"),
		messagesPerFrame: f.NewHistogram(prometheus.HistogramOpts{
			Namespace: "miruvor", Subsystem: "transport", Name: "messages_per_frame",
			Help: "Raft messages in one frame sent.", Buckets: prometheus.ExponentialBuckets(1, 2, 12),
		}),
		sessions: f.NewCounter(prometheus.CounterOpts{
			Namespace: "miruvor", Subsystem: "transport", Name: "sessions_total",
			Help: "Streams established to other stores; beyond one for each store these are reconnects.",
		}),
		refused: f.NewCounterVec(prometheus.CounterOpts{
			Namespace: "miruvor", Subsystem: "transport", Name: "refused_total",
			Help: "Handshakes that this store refused.",
		}, []string{"reason"}),
		connected: f.NewGauge(prometheus.GaugeOpts{
			Namespace: "miruvor", Subsystem: "transport", Name: "connected_stores",
			Help: "Stores that this store has a stream to.",
		}),
	}
	m.refused.WithLabelValues("ERROR") // create one series now, so that the metric is exported before any refusal
	drops := f.NewCounterVec(prometheus.CounterOpts{
		Namespace: "miruvor", Subsystem: "transport", Name: "dropped_total",
		Help: "Raft messages dropped; Raft sends again.",
	}, []string{"direction", "reason"})
	for d := dropFull; d < dropReasons; d++ {
		m.dropSent[d] = drops.WithLabelValues("sent", d.String())
		m.dropReceived[d] = drops.WithLabelValues("received", d.String())
	}
	return m
}

func (m *meter) addDrops(to *dropCounters, drops *[dropReasons]int) {
	for d := dropFull; d < dropReasons; d++ {
		if drops[d] > 0 {
			to.of(d).Add(float64(drops[d]))
		}
	}
}

func (m *meter) received(messages, bytes int) {
	m.framesReceived.Inc()
	m.messagesReceived.Add(float64(messages))
	m.bytesReceived.Add(float64(bytes))
}

func (m *meter) sent(messages, bytes int) {
	m.framesSent.Inc()
	m.messagesSent.Add(float64(messages))
	m.bytesSent.Add(float64(bytes))
	m.messagesPerFrame.Observe(float64(messages))
}
