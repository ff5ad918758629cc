package placement

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/location"
	"github.com/miruvor/miruvor/pd/cluster"
)

const maxLabels = 8

// Rules are the placement settings.
type Rules struct {
	// Replicas is the target number of voters per shard. Default 3. If there are too few stores, the target is the
	// largest odd number that fits, because two voters tolerate no more failures than one.
	Replicas int
	// Labels name a store's failure domains, the widest first. Default zone, rack, host. Replicas
	// of a shard are spread as widely as possible.
	Labels []string
	// Isolation names a store label. If it is "zone", for example, no two replicas of a shard may be in the same
	// zone, even if the shard then lacks a replica. It is empty by default, because sharing a zone is better than
	// lacking a replica.
	Isolation string

	// DiskStop says how full a store's disk may be, as a fraction, before the store gets no more replicas and
	// begins to lose them. The default of 0.85 leaves RocksDB room to compact.
	DiskStop float64
	// StoreReplicas is the maximum number of replicas per store. Default 256. The limit exists because each replica
	// is a RocksDB column family. All writes pause while a column family is created, and the pause grows with their
	// number.
	StoreReplicas int

	// StoreIncoming and StoreOutgoing limit how many snapshots a store receives and sends at once. Default 4. With
	// higher values, replicas move sooner, but clients are slowed down more.
	StoreIncoming, StoreOutgoing int
	// StoreTransfers bounds a store's concurrent leader transfers. Default 8.
	StoreTransfers int
	// Operations bounds the cluster's concurrent operations. Default 256.
	Operations int

	// DisconnectedAfter and DownAfter say how long a store may be silent:
	//   - After DisconnectedAfter, it gets no more replicas or leaders. Default 5 s.
	//   - After DownAfter, its replicas are rebuilt elsewhere. That is expensive, so the default of 5 min leaves time
	//     for a reboot.
	DisconnectedAfter, DownAfter time.Duration
	// DeadAfter applies if a store is connected, but one of its replicas is not running. After this time, the replica
	// counts as dead and is replaced. The default of 30 s leaves ample time for a replica to rejoin after losing its
	// Raft log.
	DeadAfter time.Duration
	// HotShare and HotFloor decide when a store is hot, so that leaders are moved away from it. The traffic of its
	// leaders must exceed two thresholds: HotShare times the mean of all stores, and HotFloor request units per second.
	// The defaults are 1.5 and 1000.
	HotShare, HotFloor float64

	// RaiseAfter is how long the driver waits before it raises the feature level, counted from the latest start of
	// any process. An upgrade can be rolled back meanwhile, so the default of 72 h outlasts a weekend.
	RaiseAfter time.Duration
	// VerifyInterval is how often the replicas of a shard are compared, to check that they hold the same data.
	VerifyInterval time.Duration

	// TxnSyncOff lets stores acknowledge the steps of a cross-shard transaction without syncing them to disk.
	TxnSyncOff bool

	// SplitAutoOff stops automatic splits.
	SplitAutoOff bool
	// SplitBytes is the size above which a shard splits. Default 8 GiB. Sending a snapshot of that size takes about
	// two minutes at the default rate.
	SplitBytes uint64
	// These thresholds make shards split early while there are too few shards to spread the load over all stores.
	// They apply only to the shards with the largest hash ranges. Such a shard splits in either of two cases:
	//   - Its size reaches SplitSpreadBytes. Default 1 GiB.
	//   - Its request units per second stay at SplitSpreadRate or above for the duration SplitWindow. Default 5000.
	SplitSpreadBytes uint64
	SplitSpreadRate  float64
	// SplitMaxReplicas stops automatic splits on a store that has this many replicas. Default 32. More shards cost
	// more CPU per write, because each shard gets fewer writes to batch together. Shards from isolations do not count.
	SplitMaxReplicas int
	// SplitWindow, by default 10 min, sets three delays of automatic splits:
	//   - how long a shard must stay busy before it splits because of its traffic;
	//   - how long the shard's stores must have run without interruption;
	//   - how long to wait before the first retry of a failed split.
	SplitWindow time.Duration
}

// WithDefaults fills in what is not set.
func (r Rules) WithDefaults() Rules {
	r.Replicas = cmp.Or(r.Replicas, cluster.DefaultReplicas)
	if r.Labels == nil {
		r.Labels = location.DefaultDomains()
	}
	r.DiskStop = cmp.Or(r.DiskStop, 0.85)
	r.StoreReplicas = cmp.Or(r.StoreReplicas, 256)
	r.StoreIncoming = cmp.Or(r.StoreIncoming, 4)
	r.StoreOutgoing = cmp.Or(r.StoreOutgoing, 4)
	r.StoreTransfers = cmp.Or(r.StoreTransfers, 8)
	r.Operations = cmp.Or(r.Operations, 256)
	r.DisconnectedAfter = cmp.Or(r.DisconnectedAfter, cluster.DefaultDisconnectedAfter)
	r.DownAfter = cmp.Or(r.DownAfter, cluster.DefaultDownAfter)
	r.DeadAfter = cmp.Or(r.DeadAfter, 30*time.Second)
	r.HotShare = cmp.Or(r.HotShare, 1.5)
	r.HotFloor = cmp.Or(r.HotFloor, 1000)
	r.VerifyInterval = cmp.Or(r.VerifyInterval, cluster.DefaultVerifyInterval)
	r.RaiseAfter = cmp.Or(r.RaiseAfter, 72*time.Hour)
	r.SplitBytes = cmp.Or(r.SplitBytes, 8<<30)
	r.SplitSpreadBytes = cmp.Or(r.SplitSpreadBytes, 1<<30)
	r.SplitSpreadRate = cmp.Or(r.SplitSpreadRate, 5000)
	r.SplitMaxReplicas = cmp.Or(r.SplitMaxReplicas, 32)
	r.SplitWindow = cmp.Or(r.SplitWindow, 10*time.Minute)
	return r
}

// Validate reports invalid values.
func (r Rules) Validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(r.Replicas >= 1 && r.Replicas <= 7, "replicas %d: %s", r.Replicas, replicasHint)
	check(len(r.Labels) <= maxLabels, "placement.labels has %d labels: give at most %d", len(r.Labels), maxLabels)
	check(r.Isolation == "" || slices.Contains(r.Labels, r.Isolation),
		"placement.isolation %q must be one of placement.labels %v", r.Isolation, r.Labels)
	check(r.DiskStop > 0 && r.DiskStop <= 0.98, "disk stop %v: choose a part of the disk up to 0.98", r.DiskStop)
	check(r.StoreReplicas >= 1 && r.StoreReplicas <= 4096, "replicas of a store %d: choose 1 to 4096", r.StoreReplicas)
	for _, limit := range []int{r.StoreIncoming, r.StoreOutgoing, r.StoreTransfers, r.Operations} {
		check(limit >= 1 && limit <= 10_000, "limit %d: choose 1 to 10000; pause a scheduler to have it do nothing", limit)
	}
	check(r.DisconnectedAfter >= 2*time.Second, "disconnected after %v: at least 2s, stores report every second", r.DisconnectedAfter)
	check(r.DownAfter > r.DisconnectedAfter, "store.down-after (%v) must be longer than store.disconnected-after (%v)", r.DownAfter, r.DisconnectedAfter)
	check(r.DeadAfter >= time.Second, "replica.dead-after %v: at least 1s, else a restart counts as a loss", r.DeadAfter)
	check(r.HotShare >= 1.05, "hot share %v: at least 1.05, stores are never quite even", r.HotShare)
	check(r.HotFloor >= 1, "hot floor %v: at least 1 request unit per second", r.HotFloor)
	check(r.VerifyInterval >= time.Second, "verify.interval %v: at least 1s; `miructl cluster verify` begins at once", r.VerifyInterval)
	check(r.RaiseAfter >= time.Second, "level.raise-after %v: at least 1s; `miructl cluster level raise` skips the wait", r.RaiseAfter)
	for _, size := range []uint64{r.SplitBytes, r.SplitSpreadBytes} {
		check(size >= 64<<10, "size %d: at least 64KiB; give a unit, such as 8GiB", size)
	}
	check(r.SplitSpreadRate >= 1, "split.spread-rate %v: at least 1 request unit per second", r.SplitSpreadRate)
	check(r.SplitMaxReplicas >= 2 && r.SplitMaxReplicas <= 4096, "split.max-replicas %d: choose 2 to 4096", r.SplitMaxReplicas)
	check(r.SplitWindow >= time.Second && r.SplitWindow <= 24*time.Hour, "split.window %v: choose 1s to 24h", r.SplitWindow)
	return errors.Join(errs...)
}

// Wanted returns how many voters each shard should have. That is normally r.Replicas. But the cluster has room for
// only "places" replicas per shard, for example because it has few stores. If that is too few, Wanted rounds "places"
// down to an odd number, but returns at least 1.
func (r Rules) Wanted(places int) int {
	n := min(r.Replicas, places)
	if n < r.Replicas && n%2 == 0 {
		n--
	}
	return max(n, 1)
}
