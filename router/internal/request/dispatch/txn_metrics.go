package dispatch

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

type txnMetrics struct {
	committed, read, rolledBack, refused, unknown prometheus.Counter
	attempts, conflicts, lockedReads              prometheus.Counter
	rangesOfOneShard, rangesOfAllShards           prometheus.Counter
	resolved                                      *prometheus.CounterVec
}

var resolveCauseNames = [numResolveCauses]string{causeLock: "lock", causeAbandoned: "abandoned"}

func newTxnMetrics(r prometheus.Registerer) *txnMetrics {
	outcomes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_transactions_total",
		Help: "Transactions over several shards by outcome: committed (either branch), read (it had no write), rolled_back, refused or unknown.",
	}, []string{"outcome"})
	ranges := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_transaction_ranges_total",
		Help: "Ranges that transactions compared, by the shards that each spans: one (it lies within a {tag} or a namespace of one shard) or all.",
	}, []string{"shards"})
	m := &txnMetrics{
		rangesOfOneShard: ranges.WithLabelValues("one"), rangesOfAllShards: ranges.WithLabelValues("all"),
		committed: outcomes.WithLabelValues("committed"), read: outcomes.WithLabelValues("read"), rolledBack: outcomes.WithLabelValues("rolled_back"),
		refused: outcomes.WithLabelValues("refused"), unknown: outcomes.WithLabelValues("unknown"),
		attempts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_router_transaction_attempts_total", Help: "Attempts to lock and commit a transaction over several shards.",
		}),
		conflicts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_router_transaction_conflicts_total", Help: "Attempts that were aborted because another transaction had locked a key.",
		}),
		lockedReads: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "miruvor_router_transaction_locked_reads_total", Help: "Reads of one moment that had to take locks, because their keys kept changing.",
		}),
		resolved: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "miruvor_router_transactions_resolved_total",
			Help: "Overdue transactions that this router took over, by cause (a request met a lock, or a store listed it as abandoned) " +
				"and outcome: committed, aborted or failed.",
		}, []string{"cause", "outcome"}),
	}
	for _, cause := range resolveCauseNames {
		for _, outcome := range []string{"committed", "aborted", "failed"} {
			m.resolved.WithLabelValues(cause, outcome) // start at zero, so rate() sees the first increase
		}
	}
	r.MustRegister(outcomes, ranges, m.attempts, m.conflicts, m.lockedReads, m.resolved)
	return m
}

func (m *txnMetrics) record(result *transact.Result, writes bool) {
	if result.Shards < 2 {
		return
	}
	m.recordAttempts(result)
	if result.LockedRead {
		m.lockedReads.Inc()
	}
	switch r := result.Response; {
	case r.GetError().GetKind() == kvpb.Kind_KIND_REFUSED:
		m.refused.Inc()
	case r.GetError() != nil:
		m.unknown.Inc()
	case !writes:
		m.read.Inc()
	case r.GetTxn().GetApplied(), r.GetBatchWrite().GetApplied():
		m.committed.Inc()
	default:
		m.rolledBack.Inc()
	}
}

func (m *txnMetrics) recordAttempts(result *transact.Result) {
	m.attempts.Add(float64(result.Attempts))
	m.conflicts.Add(float64(result.Conflicts))
}

func (m *txnMetrics) recordResolver(cause resolveCause, r *transact.Resolver) {
	outcome := "aborted"
	switch resolved, committed := r.Outcome(); {
	case !resolved:
		outcome = "failed"
	case committed:
		outcome = "committed"
	}
	m.resolved.WithLabelValues(resolveCauseNames[cause], outcome).Inc()
}

// isStep reports whether the named kind of request occurs only as a step of a transaction. The metrics count the
// transaction instead of its steps.
func isStep(call string) bool {
	return strings.HasPrefix(call, "txn_") || call == "large_txn" || call == "fetch"
}
