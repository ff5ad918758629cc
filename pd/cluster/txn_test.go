package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (w *world) reportTxns(r *pdpb.TxnReport) {
	leader := running(1, 1, 1, 1)
	leader.Txns = r
	w.report(1, false, leader)
}

func TestConflictsAreListedAsRatesUntilTheyEnd(t *testing.T) {
	w := formed(t)
	for i := range uint64(60) {
		w.pass(time.Second)
		w.reportTxns(&pdpb.TxnReport{Conflicts: 100 * (i + 1), LockWaits: 10 * (i + 1)})
		w.report(2, false)
	}
	row := w.Transactions(w.now).Shards[0]
	w.wants(fmt.Sprintf("%d: %.0f %.0f", row.Shard, row.ConflictsPerSecond, row.LockWaitsPerSecond), "1: 100 10")
	w.wants(w.ShardStatuses(nil, w.now)[0].Replicas[0].Report.Txns, nil)

	w.reportTxns(&pdpb.TxnReport{Conflicts: 1}) // the store has restarted
	w.passHealthy(90)
	w.wants(len(w.Transactions(w.now).Shards), 0)
}

func TestALossNamesHalfTransactionsOnlyIfTheyArePossible(t *testing.T) {
	for _, sync := range []bool{true, false} {
		lost := told(2, 7, 5)
		lost.Sealed.PowerLost = true
		w := sealedWorld(t, told(1, 5, 5), lost, told(3, 6, 5))
		w.SetTxnSync(sync)
		w.resolveOnce()
		w.wants(strings.Contains(w.shards[1].record.Formation.Loss, "only in part, because txn.sync was off"), !sync)
	}
	w := sealedWorld(t, told(2, 5, 5), told(3, 7, 5))
	w.passWithLinks(40, reportedLinks{2: nil, 3: nil})
	w.wantsPart(w.Recovery(1, nil, w.now).Loss, "half of a transaction")
	w.ApplyShard(w.Recovered(1, nil, w.now), w.now)
	w.resolveOnce()
	w.wantsPart(w.shards[1].record.Formation.Loss, "only in part")
}

func TestTheLossOfLogsOnDiskInAPowerFailureNamesHalfTransactions(t *testing.T) {
	lost := told(2, 7, 5)
	lost.Sealed.PowerLost = true
	w := sealedWorld(t, told(1, 5, 5), lost, told(3, 6, 5))
	w.settings.Durability = &metapb.Durability{RaftLog: metapb.RaftLog_RAFT_LOG_DISK}
	w.resolveOnce()
	w.wants(strings.Contains(w.shards[1].record.Formation.Loss, "only in part, because the logs on disk were lost too"), true)
}
