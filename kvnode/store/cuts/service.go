package cuts

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// maxPinsPerShard bounds the backup snapshots of a shard, and so the old data that a store keeps (B5). It allows
	// two running backups, plus the leftover snapshots of two backups that were killed.
	maxPinsPerShard = 4
	// cooldownFactor is the minimum ratio of the time that a shard accepts writes to the preceding write pause. The
	// longest pause, 250 ms, can thus begin only once in 5 s (B5).
	cooldownFactor = 19
)

// Config describes the store.
type Config struct {
	Store ident.StoreID
	// MaxWait is how long an attempt to take a snapshot may last before it pauses the shard's writes. MaxPause is how
	// long that pause may last.
	MaxWait, MaxPause time.Duration
	// PinLifetime is how long a shard's snapshot for a backup is kept without being read or renewed.
	PinLifetime time.Duration
	// TickEvery is the interval between two calls of Worker.Tick.
	TickEvery time.Duration
	// Elapsed is the store's monotonic clock, in milliseconds.
	Elapsed func() uint64
	// DiskLow reports whether the disk is almost full.
	DiskLow func() bool
	Log     *slog.Logger
	Metrics prometheus.Registerer
}

// Service holds what the workers of a store share.
type Service struct {
	config  Config
	metrics metrics
}

// New returns the service of a store, and registers its metrics.
func New(c Config) *Service { return &Service{config: c, metrics: newMetrics(c.Metrics)} }

// Lost returns CUT_LOST. A router does not repeat the refused request, because only a new cut can succeed.
func (s *Service) Lost(shard ident.ShardID, format string, args ...any) *kvpb.ErrorDetail {
	d := refusal.New(kvpb.Reason_REASON_CUT_LOST, shard, format, args...)
	d.Store = uint64(s.config.Store)
	return d
}

func (s *Service) noPin(shard ident.ShardID) *kvpb.ErrorDetail {
	return s.Lost(shard, "store %v no longer has shard %v as it was at the cut: the store has restarted or is short of disk space, "+
		"or the cut was released or not scanned for %v", s.config.Store, shard, s.config.PinLifetime)
}

func (s *Service) response(step *kvpb.CutStepResponse) *kvpb.Response {
	step.Store = uint64(s.config.Store)
	return &kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: step}}
}

// metrics holds the metrics about snapshots for backups.
type metrics struct {
	held   prometheus.Gauge
	lost   *prometheus.CounterVec
	pauses prometheus.Histogram
}

func newMetrics(r prometheus.Registerer) metrics {
	f := promauto.With(r)
	m := metrics{
		held: f.NewGauge(prometheus.GaugeOpts{Name: "miruvor_store_pins", Help: "Snapshots of shards that are held for backups."}),
		lost: f.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_store_pins_lost_total", Help: "Snapshots for backups that were dropped without a release.",
		}, []string{"cause"}),
		pauses: f.NewHistogram(prometheus.HistogramOpts{
			Name: "miruvor_store_cut_pause_seconds", Help: "Time for which a shard held writes back for a backup.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 10),
		}),
	}
	m.lost.WithLabelValues("expired")
	m.lost.WithLabelValues("disk_low")
	return m
}
