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
	// maxPinsPerShard bounds the pins of a shard, and so the old data that a store keeps (B5). It allows
	// two running backups, plus the leftover pins of two backups that were killed.
	maxPinsPerShard = 4
	// reservedPins are further ones for the delta and the base of a continuous backup, which readers must not crowd out.
	reservedPins = 2
	// cooldownFactor limits how often backups may pause a shard's writes (B5). After a pause of length T, the next
	// pause must wait for cooldownFactor*T. For example, a pause of 250 ms can occur only once in 5 s.
	cooldownFactor = 19

	// maxSnapshotsPerOwner and maxSnapshots bound the snapshots of clients on a store (B33). Each makes RocksDB keep at
	// most one further version of a key.
	maxSnapshotsPerOwner = 128
	maxSnapshots         = 8192
	// maxRanges is above the number of parts into which other databases divide database 0 of the root.
	maxRanges = 16
	// With holdCost, a key is under a [hold] for at most a fifth of the time. maxHoldDebtMs allows holds for 100 ms in a
	// row, so that occasional snapshots never wait.
	holdCost      = 5
	maxHoldDebtMs = (holdCost - 1) * 100
)

// Config holds the settings and dependencies that the store gives to this package.
type Config struct {
	Store ident.StoreID
	// MaxWait and MaxPause are time limits for a cut. MaxWait limits the time from the router's
	// first request until the shard pauses its writes. MaxPause limits that pause.
	MaxWait, MaxPause time.Duration
	// PinLifetime is how long a pin is kept without being read or renewed.
	PinLifetime time.Duration
	// LockWait bounds a snapshot's wait for locks, and MaxDrain the time for which it holds off transactions.
	LockWait, MaxDrain time.Duration
	// A client's snapshot is dropped after SnapshotIdle without a read or a renewal, and after SnapshotLifetime.
	SnapshotIdle, SnapshotLifetime time.Duration
	// TickEvery is the interval between two calls of Worker.Tick.
	TickEvery time.Duration
	// Elapsed is the store's monotonic clock, in milliseconds.
	Elapsed func() uint64
	// DiskLow reports whether the disk is almost full. DiskTight is true earlier, when the engine begins to reclaim space.
	DiskLow, DiskTight func() bool
	Log                *slog.Logger
	Metrics            prometheus.Registerer
}

// Service holds the settings, the metrics and the snapshots of clients. All workers of a store share it.
type Service struct {
	config    Config
	metrics   metrics
	snapshots readSnapshotTable
}

// New returns the service of a store, and registers its metrics.
func New(c Config) *Service {
	s := &Service{config: c, metrics: newMetrics(c.Metrics)}
	s.snapshots = readSnapshotTable{service: s, byID: map[readSnapshotID]*readSnapshot{}, byOwner: map[uint64]int{}}
	return s
}

func (s *Service) after(d time.Duration) uint64 { return s.config.Elapsed() + uint64(d.Milliseconds()) }

// afterTicks returns a deadline that is one tick early, because deadlines are checked only once per tick.
func (s *Service) afterTicks(d time.Duration) uint64 {
	return s.after(max(d-s.config.TickEvery, s.config.TickEvery))
}

// Lost returns a CUT_LOST error, which says that a cut has failed or is gone. The router
// does not repeat the refused request, because only starting over with a new cut can succeed.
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

type metrics struct {
	held   prometheus.Gauge
	lost   *prometheus.CounterVec
	pauses prometheus.Histogram

	snapshots     prometheus.Gauge
	snapshotsLost *prometheus.CounterVec
	holds         prometheus.Histogram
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
		snapshots: f.NewGauge(prometheus.GaugeOpts{Name: "miruvor_store_read_snapshots", Help: "Snapshots that are held for clients."}),
		snapshotsLost: f.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_store_read_snapshots_lost_total", Help: "Snapshots of clients that were dropped without a release.",
		}, []string{"cause"}),
		holds: f.NewHistogram(prometheus.HistogramOpts{
			Name: "miruvor_store_read_snapshot_hold_seconds", Help: "Time for which a shard held back the writes to the range of a client's snapshot.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 11),
		}),
	}
	for _, cause := range []string{"expired", "disk_low"} {
		m.lost.WithLabelValues(cause)
		m.snapshotsLost.WithLabelValues(cause)
	}
	return m
}
