package store

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics counts the work of the store's goroutines.
type metrics struct {
	strayMessages   prometheus.Counter
	droppedMessages prometheus.Counter
	batches         prometheus.Counter
	runs            prometheus.Counter
	appliedBytes    prometheus.Counter
	leasedReads     prometheus.Counter
	lapsedReads     prometheus.Counter
	mergedShards    prometheus.Counter
	leftOutShards   prometheus.Counter
	responseSyncs   prometheus.Counter
	syncLagRefusals prometheus.Counter
	pacedWrites     prometheus.Counter
	backlog         prometheus.Histogram

	snapshotsSent     prometheus.Counter
	snapshotsFailed   prometheus.Counter
	snapshotsReceived prometheus.Counter
	sentBytes         prometheus.Counter
	receivedBytes     prometheus.Counter

	splits  splitMetrics
	txns    txnMetrics
	repairs repairMetrics

	collections collectionMetrics
}

// repairMetrics count the replicas whose data was damaged or differed from the other replicas.
type repairMetrics struct{ suspended, rebuilt prometheus.Counter }

func newRepairMetrics(r prometheus.Registerer) repairMetrics {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(r).NewCounter(prometheus.CounterOpts{Namespace: "miruvor", Subsystem: "store", Name: name, Help: help})
	}
	return repairMetrics{
		suspended: counter("replicas_suspended_total", "Replicas that were suspended because their data was damaged or differed from the other copies."),
		rebuilt:   counter("replicas_rebuilt_total", "Suspended replicas whose data was replaced by a good copy."),
	}
}

// collectionMetrics count two things: the stored parts of collections that were freed after deletions, and the reads
// of collections that started over because of a concurrent write.
type collectionMetrics struct{ reclaimed, rereads prometheus.Counter }

func newCollectionMetrics(s *Store) collectionMetrics {
	f := promauto.With(s.config.Metrics)
	named := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "miruvor", Subsystem: "store", Name: name, Help: help}
	}
	f.NewGaugeFunc(prometheus.GaugeOpts(named("key_waits", "Requests of routers that wait for a key to change, for blocking commands.")),
		func() float64 { return float64(s.services.waits.Count()) })
	f.NewGaugeFunc(prometheus.GaugeOpts(named("garbage_age_seconds",
		"Age of the oldest deleted part of a collection whose nodes are still stored, in the shards that this store leads.")),
		func() float64 { return s.garbageAge().Seconds() })
	f.NewGaugeFunc(prometheus.GaugeOpts(named("expired_age_seconds",
		"Time since the oldest key that still awaits its removal has expired, in the shards that this store leads.")),
		func() float64 { return s.expiredAge().Seconds() })
	f.NewGaugeFunc(prometheus.GaugeOpts(named("collection_cache_bytes", "Heads and nodes of collections that are kept in memory for further writes.")),
		func() float64 { return float64(s.collections.Bytes()) })
	return collectionMetrics{
		reclaimed: f.NewCounter(prometheus.CounterOpts(named("reclaimed_nodes_total",
			"Nodes of deleted or trimmed collections that this store has removed as a leader."))),
		rereads: f.NewCounter(prometheus.CounterOpts(named("collection_rereads_total", "Reads of a collection that started over because a write overtook them."))),
	}
}

func newMetrics(r prometheus.Registerer, quiesced, skew func() float64) *metrics {
	f := promauto.With(r)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "miruvor", Subsystem: "store", Name: "sleeping_replicas",
		Help: "Replicas that are quiesced because their groups are idle.",
	}, quiesced)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "miruvor", Subsystem: "store", Name: "clock_ahead_seconds",
		Help: "Offset of this store's clock from the median of the live stores.",
	}, skew)
	counter := func(name, help string) prometheus.Counter {
		return f.NewCounter(prometheus.CounterOpts{Namespace: "miruvor", Subsystem: "store", Name: name, Help: help})
	}
	return &metrics{
		strayMessages:   counter("stray_messages_total", "Raft messages for no replica that runs here."),
		droppedMessages: counter("dropped_messages_total", "Raft messages dropped because the inbox was full."),
		batches:         counter("apply_batches_total", "Batches committed by the appliers."),
		runs:            counter("apply_runs_total", "Runs of committed entries applied. Divide by apply_batches_total for runs per batch."),
		appliedBytes:    counter("apply_bytes_total", "Bytes of the entries applied."),

		responseSyncs: counter("response_syncs_total", "Syncs that responses waited for, here or at a leader. One sync serves all that wait."),
		pacedWrites: counter("paced_writes_total",
			"Writes that waited at least 5 ms for their tenant's share of the store, or for most replicas to apply its earlier writes."),
		syncLagRefusals: counter("sync_lag_refusals_total", "Writes refused because most replicas had not synced earlier ones for 2 s, or could not."),

		backlog: f.NewHistogram(prometheus.HistogramOpts{
			Namespace: "miruvor", Subsystem: "store", Name: "backlog_request_units", Buckets: prometheus.ExponentialBuckets(128, 2, 11),
			Help: "Work that a leader applied from a write's admission until that write was done, if it was 64 or more. Other tenants of the shard wait for it.",
		}),

		leasedReads: counter("leased_reads_total", "Reads that were served under a lease."),
		lapsedReads: counter("lapsed_reads_total", "Reads that fell back to ReadIndex because their lease expired."),

		mergedShards:  counter("scan_merged_shards_total", "Shards that were read for merged pages of scans."),
		leftOutShards: counter("scan_left_out_shards_total", "Shards that were left out of merged pages, so that a router had to ask them singly."),

		snapshotsSent:     counter("snapshots_sent_total", "Snapshots sent and installed by followers."),
		snapshotsFailed:   counter("snapshots_failed_total", "Snapshots that failed or were refused; most are retried."),
		snapshotsReceived: counter("snapshots_received_total", "Snapshots installed on this store."),
		sentBytes:         counter("snapshot_sent_bytes_total", "Bytes of snapshots sent."),
		receivedBytes:     counter("snapshot_received_bytes_total", "Bytes of snapshots installed on this store."),
	}
}

func (m *metrics) applied(runs int, bytes int64) {
	m.batches.Inc()
	m.runs.Add(float64(runs))
	m.appliedBytes.Add(float64(bytes))
}

func (m *metrics) snapshotSent(bytes uint64, err error) {
	m.sentBytes.Add(float64(bytes))
	if err != nil {
		m.snapshotsFailed.Inc()
	} else {
		m.snapshotsSent.Inc()
	}
}

func (m *metrics) snapshotReceived(bytes uint64) {
	m.snapshotsReceived.Inc()
	m.receivedBytes.Add(float64(bytes))
}

func (m *metrics) read(leased, lapsed int) {
	if leased+lapsed > 0 {
		m.leasedReads.Add(float64(leased))
		m.lapsedReads.Add(float64(lapsed))
	}
}

func (m *metrics) mergedPage(shards, leftOut int) {
	m.mergedShards.Add(float64(shards - leftOut))
	m.leftOutShards.Add(float64(leftOut))
}
