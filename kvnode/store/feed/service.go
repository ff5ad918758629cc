package feed

import (
	"cmp"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
)

// Config holds the settings and dependencies that the store gives to this package.
type Config struct {
	Store ident.StoreID
	// Workers is the number of workers that share the store's limits.
	Workers int
	// Retain is how long changes are kept for watches, and Hold how long they are kept for a backup.
	Retain, Hold time.Duration
	// ShardBytes bounds the size of one shard's recorded changes, and separately that of its kept values.
	ShardBytes uint64
	// Elapsed is the store's monotonic clock, in milliseconds.
	Elapsed func() uint64
	Metrics prometheus.Registerer
}

// Service holds the state for watches that all workers of a store share: the settings, the metrics and the number of
// waiting requests.
type Service struct {
	config       Config
	waitingPages atomic.Int64
	metrics      metrics
}

// New returns the service of a store, and registers its metrics.
func New(c Config) *Service {
	s := &Service{config: c}
	s.metrics = newMetrics(c.Metrics, func() float64 { return float64(s.waitingPages.Load()) })
	return s
}

// Worker does this package's periodic work for the shards of one store worker. It times out requests that wait for
// changes, and sets how many bytes of changes each shard may keep.
type Worker struct {
	service  *Service
	replicas iter.Seq[*Replica]
	waiting  []*Replica // the replicas at which requests have waited for changes since the last tick
	// shardBytes is the current limit on the recorded changes of each shard that this worker leads.
	shardBytes uint64
	// These are this worker's current contributions to two gauges that all workers share. "recording" is the number
	// of its shards that record their changes. "bytes" is the size of the recorded changes.
	recording, bytes float64
}

// NewWorker returns the state for one worker of the store. The argument yields the replicas that run on that worker.
func (s *Service) NewWorker(replicas iter.Seq[*Replica]) *Worker {
	return &Worker{service: s, replicas: replicas, shardBytes: s.config.ShardBytes}
}

// Tick answers the requests whose wait is over. Unless the store is stopping, it also turns off the recording of
// changes in shards where no watch or backup needs them. "ticks" is the worker's tick count.
func (w *Worker) Tick(ticks uint64, stopping bool) {
	now := w.service.config.Elapsed()
	w.checkWaitingPages(now)
	if ticks%reviewTicks != 0 {
		return
	}
	w.measure()
	if stopping {
		return
	}
	for r := range w.replicas {
		r.stopIfUnused(now)
	}
}

// checkWaitingPages answers the waiting requests whose time is up, and refuses the requests that wait at a replica
// which no longer leads.
func (w *Worker) checkWaitingPages(now uint64) {
	for _, r := range w.waiting {
		deposed := r.host.CheckLeader() != nil
		over := func(p *Page) bool { return deposed || p.untilMs <= now }
		r.unparkIf(over)
		if slices.ContainsFunc(r.waiting, over) {
			r.servePages()
		}
		for _, p := range r.parked.all {
			r.noteAsked(p.ask, now)
		}
		for _, p := range r.waiting {
			r.noteAsked(p.ask, now)
		}
	}
	w.waiting = slices.DeleteFunc(w.waiting, func(r *Replica) bool {
		r.listed = len(r.waiting)+len(r.parked.all) > 0
		return !r.listed
	})
}

// measure updates the gauges, and sets how many bytes of recorded changes each shard may keep. maxStoreBytes is
// divided equally among the workers. A worker's part is then divided among those of its leaders that are recording
// changes.
func (w *Worker) measure() {
	var led, recording, bytes uint64
	for r := range w.replicas {
		if r.history == nil {
			continue
		}
		bytes += r.history.Bytes() + r.history.Values.Bytes()
		if r.history.Recording {
			recording++
		}
		if r.history.Recording && r.host.Serves() {
			led++
		}
	}
	c, m := &w.service.config, &w.service.metrics
	w.shardBytes = min(c.ShardBytes, maxStoreBytes/uint64(c.Workers)/cmp.Or(led, 1))
	m.recording.Add(float64(recording) - w.recording)
	m.bytes.Add(float64(bytes) - w.bytes)
	w.recording, w.bytes = float64(recording), float64(bytes)
}

// Close refuses the requests that wait for changes. It is called when the store stops.
func (w *Worker) Close() {
	for _, r := range w.waiting {
		r.unparkAll()
		for _, p := range r.takePages() {
			p.request.Refuse(refusal.ShuttingDown(w.service.config.Store, r.shard))
		}
	}
}

type metrics struct {
	pages, gone      prometheus.Counter
	recording, bytes prometheus.Gauge
}

func newMetrics(r prometheus.Registerer, waiting func() float64) metrics {
	f := promauto.With(r)
	named := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "miruvor", Subsystem: "store", Name: name, Help: help}
	}
	f.NewGaugeFunc(prometheus.GaugeOpts(named("feed_waiting_pages", "Requests of routers that wait for a shard's next change.")), waiting)
	return metrics{
		pages:     f.NewCounter(prometheus.CounterOpts(named("feed_pages_total", "Pages of changes served to routers, empty ones included."))),
		gone:      f.NewCounter(prometheus.CounterOpts(named("feed_history_gone_total", "Pages of changes refused with HISTORY_GONE."))),
		recording: f.NewGauge(prometheus.GaugeOpts(named("feed_recording_replicas", "Replicas that record their changes for watches."))),
		bytes:     f.NewGauge(prometheus.GaugeOpts(named("feed_bytes", "Bytes of recorded changes and their kept values in all replicas."))),
	}
}
