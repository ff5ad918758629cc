package health

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// hashOfShard2 is the home of the transactions in these tests.
const hashOfShard2 = 1 << 31

func (w *world) reportTxns(r *pdpb.TxnReport) {
	leader := running(1, 1, 1, 1)
	leader.Txns = r
	w.report(1, false, leader)
}

func (w *world) attachAt(l level.Level) cluster.Attachment {
	return w.AttachRouter(&pdpb.RouterReport{GrpcAddr: fmt.Sprint("r:", l), NewestLevel: uint32(l)})
}

func (w *world) whyStuck() string {
	rows := w.Transactions(w.now).Shards
	ExplainStuck(w.Inspect(w.now), rows)
	return rows[0].Stuck
}

func TestAStuckTransactionIsAnIssueWithItsCause(t *testing.T) {
	for want, arrange := range map[string]func(*world){
		"shard 2 decides it, and has no leader: store 2 disconnected: start store 2 again": func(w *world) {
			w.passWithLinks(6, reportedLinks{1: nil, 3: nil})
		},
		"its leader, store 2, cannot write: no room: make room": func(w *world) {
			stats := &pdpb.StoreStats{Problems: []*pdpb.StoreProblem{{Kind: pdpb.ProblemLogFull, What: "no room", Todo: "make room"}}}
			w.wants(w.ApplyReport(w.sessions[2], &pdpb.StoreReport{Stats: stats}, w.now), nil)
		},
		"none is attached: start a router": func(*world) {},
		"but no router has ended it":       func(w *world) { w.attachAt(level.Oldest) },
	} {
		w := formed(t)
		arrange(w)
		w.reportTxns(&pdpb.TxnReport{Open: 2, OldestAgeMs: 9_999, OldestHome: hashOfShard2})
		w.wants(len(w.check().findStuckTransactions()), 0)
		w.wants(w.whyStuck(), "")

		w.reportTxns(&pdpb.TxnReport{Open: 2, OldestAgeMs: 12_000, OldestHome: hashOfShard2})
		w.wantsPart(w.status().Findings, "a transaction has locked keys of shard 1 for 12 s: ")
		w.wantsPart(w.check().findStuckTransactions(), want)
		w.wants(w.check().findStuckTransactions()[0].Shard, 2)
		w.wantsPart(w.whyStuck(), want)

		w.reportTxns(nil)
		w.wants(len(w.check().findStuckTransactions()), 0)
	}
}
