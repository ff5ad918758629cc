package store

import (
	"bytes"
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// announceAbandoned asks a router to complete transactions that have been open for too long (X9). Otherwise they
// would stay open until a request ran into their locks.
//
// Each shard's leader announces a limited batch of such transactions. The next batch continues where this one ends.
// So transactions that cannot be completed do not crowd out the others.
func (wt *workerTxns) announceAbandoned() {
	if c := &wt.store.config; wt.worker.ticks%uint64(max(1, c.AnnounceEvery/c.TickEvery)) != 0 {
		return
	}
	minAgeMs := uint64(wt.store.config.AbandonedAfter.Milliseconds())
	for _, h := range wt.worker.liveness.ticking {
		if !h.hasOpenTxns() {
			continue
		}
		// The time of a shard that is ahead does not advance, so nothing would grow old by it.
		list := h.locks.List(h.shard, cmp.Or(h.raft.AgreedTime(), h.raft.Now()), &kvpb.OpenTxnsRequest{MinAgeMs: minAgeMs, Skip: h.txns.announced})
		if len(list.Txns) == 0 {
			continue
		}
		h.txns.announced += uint32(len(list.Txns))
		wt.store.metrics.txns.announced.Add(float64(len(list.Txns)))
		wt.store.config.Announce(listResponse(list))
	}
}

// hasOpenTxns reports whether the replica is a leader with unfinished transactions, or with requests that wait for
// transactions. Such a replica needs ticks.
func (h *replicaHandle) hasOpenTxns() bool {
	if !h.raft.Leads() {
		return false
	}
	counts := h.txnCounts()
	return counts.Parts > 0 || counts.Commits > 0 || h.txns.waiting()
}

// txnCounts counts the replica's prepared transactions and stored commit decisions. It returns zeros once the shard
// has split. The new shards inherit the commit decisions, which would otherwise be counted twice.
func (h *replicaHandle) txnCounts() fsm.TxnCounts {
	if h.end.Load() != nil {
		return fsm.TxnCounts{}
	}
	return h.locks.Counts()
}

// oldestPart returns this shard's share of the oldest transaction that is prepared here, or nil.
func (h *replicaHandle) oldestPart() *fsm.Part {
	if parts := h.locks.Parts(); len(parts) > 0 {
		return parts[0]
	}
	return nil
}

// reportTxns describes a leader's transactions for the placement driver. It returns nil if all figures are zero.
// The caller holds Store.mu.
func (h *replicaHandle) reportTxns() *pdpb.TxnReport {
	counts := h.txnCounts()
	r := &pdpb.TxnReport{
		Open: uint32(counts.Parts), OpenBytes: uint64(counts.PartBytes), Decisions: uint32(counts.Commits),
		Waiting: uint32(h.txns.waiters.Load()), Conflicts: h.txns.conflicts.Load(), LockWaits: h.txns.lockWaits.Load(),
	}
	if key := h.txns.contestedKey.Load(); key != nil {
		r.Key = *key
	}
	if oldest := h.oldestPart(); oldest != nil {
		r.OldestAgeMs, r.OldestHome = command.AgeMs(oldest.PreparedMs, h.raft.Now()), uint32(oldest.Home)
		if r.Key == nil || r.OldestAgeMs >= oldTxnMs {
			r.Key = reportedKey(oldest.FirstKey())
		}
	}
	r.Freeze = h.reportFreeze()
	if r.SizeVT() == 0 {
		return nil
	}
	return r
}

// A report names up to maxReportedKeyBytes of one key. That of a transaction older than oldTxnMs goes first.
const (
	maxReportedKeyBytes = 128
	oldTxnMs            = 1000
)

func reportedKey(key []byte) []byte { return bytes.Clone(key[:min(len(key), maxReportedKeyBytes)]) }

func (t *replicaTxns) noteContested(key []byte) { t.contestedKey.Store(new(reportedKey(key))) }

// txnTotals describes the transactions in the shards that this store leads. Followers are left out, so that a sum
// over all stores counts each shard once.
type txnTotals struct{ parts, decisions, oldestSeconds float64 }

func (s *Store) txnTotals() (total txnTotals) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.replicas {
		if l.running == nil {
			continue
		}
		if status := l.running.status.Load(); status.Leader != status.Peer {
			continue
		}
		r := l.running.reportTxns()
		total.parts += float64(r.GetOpen())
		total.decisions += float64(r.GetDecisions())
		total.oldestSeconds = max(total.oldestSeconds, float64(r.GetOldestAgeMs())/1000)
	}
	return total
}

type txnMetrics struct {
	conflicts, syncs, announced prometheus.Counter
	lockWaits, lockTimeouts     prometheus.Counter
	lockWaitSeconds             prometheus.Histogram

	refusedForMemory, refusedForDrain, refusedForWrite prometheus.Counter
}

func newTxnMetrics(s *Store) txnMetrics {
	f := promauto.With(s.config.Metrics)
	named := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "miruvor", Subsystem: "store", Name: name, Help: help}
	}
	gauge := func(name, help string, value func() float64) {
		f.NewGaugeFunc(prometheus.GaugeOpts(named(name, help)), value)
	}
	counter := func(name, help string) prometheus.Counter {
		return f.NewCounter(prometheus.CounterOpts(named(name, help)))
	}
	gauge("txn_prepared_parts", "Parts of transactions that hold locks, in the shards that this store leads.",
		func() float64 { return s.txnTotals().parts })
	gauge("txn_decisions", "Committed transactions that are not forgotten yet, in the shards that this store leads.",
		func() float64 { return s.txnTotals().decisions })
	gauge("txn_oldest_part_seconds", "Age of the oldest prepared part in the shards that this store leads.",
		func() float64 { return s.txnTotals().oldestSeconds })
	gauge("txn_part_bytes", "Memory of the prepared parts in all replicas.", func() float64 { return float64(s.partBytes.Load()) })
	refused := f.NewCounterVec(prometheus.CounterOpts(named("txn_refused_parts_total",
		"Parts refused with BUSY before the log, by cause: memory, drain (a split or backup) or held_write.")), []string{"cause"})
	return txnMetrics{
		conflicts:    counter("txn_conflicts_total", "Steps of transactions that met the lock of another, which ends their attempt."),
		syncs:        counter("txn_syncs_total", "Syncs for the steps of transactions. One sync serves all steps that wait."),
		announced:    counter("txn_abandoned_total", "Old transactions listed for routers to complete, each counted once per list."),
		lockWaits:    counter("txn_lock_waits_total", "Times that a read or write met the lock of a transaction and began to wait."),
		lockTimeouts: counter("txn_lock_timeouts_total", "Waits that ended with BUSY, after which the router resolves the transaction."),
		lockWaitSeconds: f.NewHistogram(prometheus.HistogramOpts{
			Namespace: "miruvor", Subsystem: "store", Name: "txn_lock_wait_seconds",
			Help: "Duration of the waits for locks.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 11),
		}),
		refusedForMemory: refused.WithLabelValues("memory"),
		refusedForDrain:  refused.WithLabelValues("drain"),
		refusedForWrite:  refused.WithLabelValues("held_write"),
	}
}
