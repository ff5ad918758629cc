package dispatch

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// metrics holds the metrics of requests. The counters for each kind of request are looked up in advance, because a
// lookup by label costs more than the counting.
type metrics struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	retries  *prometheus.CounterVec
	slow     prometheus.Counter
	stages   [3]prometheus.Observer // the time spent in the router, on the network and in the store
	calls    map[string]callMetrics

	multiHashBatches prometheus.Counter
	readOnlyTxns     prometheus.Counter
	localReads       prometheus.Counter
	txns             *txnMetrics
}

type callMetrics struct {
	ok      prometheus.Counter
	seconds prometheus.Observer
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_router_requests_total", Help: "Requests by call and outcome: ok, or the reason of the failure.",
		}, []string{"call", "outcome"}),
		retries: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_router_retries_total", Help: "Retried attempts, by reason.",
		}, []string{"reason"}),
		slow: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_router_slow_requests_total", Help: "Requests slower than the threshold of the slow log.",
		}),
		multiHashBatches: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_router_multi_hash_atomic_batches_total",
			Help: "Atomic batches and MSETNX whose keys have several hashes.",
		}),
		readOnlyTxns: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_router_read_only_txns_total", Help: "Successful requests of the call txn that have no writes.",
		}),
		localReads: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_router_local_reads_total", Help: "Reads that the store in this process answered at once, under its lease.",
		}),
		calls: map[string]callMetrics{},
		txns:  newTxnMetrics(r),
	}
	m.retries.WithLabelValues(reasonName(kvpb.Reason_REASON_NOT_LEADER)) // Export the metric even before the first retry.
	stages := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "miruvor_router_stage_seconds", Help: "Latency of successful requests by stage: router, wire or store.",
		Buckets: prometheus.ExponentialBuckets(0.00005, 4, 10),
	}, []string{"stage"})
	for i, stage := range []string{"router", "wire", "store"} {
		m.stages[i] = stages.WithLabelValues(stage)
	}
	m.seconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "miruvor_router_request_seconds", Help: "Time from a request's arrival to its answer, retries included.",
		Buckets: prometheus.ExponentialBuckets(0.0001, 2, 18),
	}, []string{"call"})
	for _, call := range request.Names() {
		if isStep(call) {
			continue
		}
		m.calls[call] = callMetrics{m.requests.WithLabelValues(call, "ok"), m.seconds.WithLabelValues(call)}
	}
	r.MustRegister(m.requests, m.retries, m.slow, m.multiHashBatches, m.readOnlyTxns, m.localReads, stages, m.seconds)
	return m
}

// RequestMetrics returns the collectors of request counts and latencies, so that they can be added to a second
// registry.
func (d *Dispatcher) RequestMetrics() []prometheus.Collector {
	return []prometheus.Collector{d.metrics.requests, d.metrics.seconds, d.metrics.readOnlyTxns}
}

func (a *admission) register(r prometheus.Registerer) {
	a.rejected = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_turned_away_total", Help: "Requests answered BUSY by this router itself, by cause.",
	}, []string{"cause"})
	for _, cause := range []Cause{
		causeRequests, causeBytes, causeQueueDelay, causeWaiting, causeKeyWaits, causeLargeWrites,
		CauseUnreadResponses, CauseConnections, CauseReceiving, CauseWatches,
	} {
		a.rejected.WithLabelValues(string(cause)) // start at zero, so rate() sees the first rejection
	}
	requests := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_router_inflight_requests", Help: "Requests in flight.",
	}, func() float64 { return float64(a.requests.Used()) })
	bytes := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_router_inflight_bytes", Help: "Bytes of the requests in flight.",
	}, func() float64 { return float64(a.bytes.Used()) })
	r.MustRegister(a.rejected, requests, bytes)
}

func (m *metrics) record(f *flight, r *kvpb.Response, s stages) {
	call := m.calls[f.name]
	call.seconds.Observe(s.total.Seconds())
	if d := r.GetError(); d != nil {
		m.requests.WithLabelValues(f.name, reasonName(d.Reason)).Inc()
		return
	}
	call.ok.Inc()
	if !f.attempts.Writes() && f.req.GetTxn() != nil {
		m.readOnlyTxns.Inc()
	}
	m.stages[0].Observe(s.router.Seconds())
	m.stages[1].Observe(s.wire.Seconds())
	m.stages[2].Observe(s.store.Seconds())
}

func (m *metrics) retry(r kvpb.Reason) { m.retries.WithLabelValues(reasonName(r)).Inc() }

func reasonName(r kvpb.Reason) string { return strings.ToLower(kvpb.RowOf(r).Name()) }
