package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (w *world) reportTxns(r *pdpb.TxnReport) {
	leader := running(1, 1, 1, 1)
	leader.Txns = r
	w.report(1, false, leader)
}

func (w *world) attachAt(l level.Level) Attachment {
	return w.AttachRouter(&pdpb.RouterReport{GrpcAddr: fmt.Sprint("r:", l), NewestLevel: uint32(l)})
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
		w.SetLevel(level.Transactions)
		w.SetTxnSync(sync)
		w.resolveOnce()
		w.wants(strings.Contains(w.shards[1].record.Formation.Loss, "only in part, because txn.sync was off"), !sync)
	}
	for _, l := range []level.Level{level.Watch, level.Transactions} {
		w := sealedWorld(t, told(2, 5, 5), told(3, 7, 5))
		w.SetLevel(l)
		w.passWithLinks(40, reportedLinks{2: nil, 3: nil})
		w.wants(strings.Contains(fmt.Sprint(w.Recovery(1, nil, w.now).Loss), "half of a transaction"), l == level.Transactions)
		w.ApplyShard(w.Recovered(1, nil, w.now), w.now)
		w.resolveOnce()
		w.wants(strings.Contains(w.shards[1].record.Formation.Loss, "only in part"), l == level.Transactions)
	}
}

func TestTheLossOfLogsOnDiskInAPowerFailureNamesHalfTransactions(t *testing.T) {
	lost := told(2, 7, 5)
	lost.Sealed.PowerLost = true
	w := sealedWorld(t, told(1, 5, 5), lost, told(3, 6, 5))
	w.settings.Durability = &metapb.Durability{RaftLog: metapb.RaftLog_RAFT_LOG_DISK}
	w.SetLevel(level.Transactions)
	w.resolveOnce()
	w.wants(strings.Contains(w.shards[1].record.Formation.Loss, "only in part, because the logs on disk were lost too"), true)
}

func TestSplitsAreHarmlessOnceTheShardAndAllRoutersHaveTransactions(t *testing.T) {
	w := formed(t)
	w.attachAt(level.Transactions)
	w.wantsPart(w.Survey(w.now).SplitHazard, "the cluster is below feature level 6")

	w.SetLevel(level.Transactions)
	raised := running(1, 1, 1, 1)
	raised.Level = uint32(level.Transactions)
	w.report(1, false, raised)
	survey := w.Survey(w.now)
	w.wants(survey.SplitHazard, "")
	w.wants([]bool{survey.Shard(1).Split.LacksTransactions, survey.Shard(2).Split.LacksTransactions}, []bool{false, true})
	w.wants([]bool{w.SplitBreaksPrograms(1), w.SplitBreaksPrograms(2)}, []bool{false, true})

	w.attachAt(level.Watch)
	w.wantsPart(w.Survey(w.now).SplitHazard, "router r:5 does not support")
	w.wants(w.SplitBreaksPrograms(1), true)
}
