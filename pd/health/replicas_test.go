package health

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func withProblem(kind string) *pdpb.StoreStats {
	return &pdpb.StoreStats{Problems: []*pdpb.StoreProblem{{Kind: kind, What: kind, Todo: "repair it"}}}
}

// commitAt has stores report that they have applied shard 1 up to an index.
func (w *world) commitAt(index uint64, stores ...int) {
	for _, store := range stores {
		r := running(1, store, 1, 1)
		r.Commit, r.Applied = index, index
		w.report(store, false, r)
	}
}

func TestIssuesExplainWhyAShardIsDown(t *testing.T) {
	w := newWorld(t)
	w.pass(6 * time.Second)
	for s := 1; s <= 3; s++ {
		w.report(s, false)
	}
	w.report(1, false, reserved(1, 1), reserved(2, 1))
	w.report(2, false, reserved(1, 2), reserved(2, 2))
	w.wants(w.lines(), []string{"2 shards wait for store 3 to set up its replicas: look at its log"})

	w.form()
	lost := running(1, 3, 0, 0)
	lost.State, lost.Reason = pdpb.ReplicaState_REPLICA_STATE_JOINING, "its log is damaged"
	w.report(3, false, lost)
	w.wants(w.lines(), []string{"1 replica (of shard 1) on store 3 must rejoin with a new ID: its log is damaged"})
	w.wants(w.status().ShardsFullyReplicated, 1)
}

// The store has not noticed that its disk hangs.
func TestALeaderThatAppliesNothingIsNamed(t *testing.T) {
	w := formed(t)
	stuck := running(1, 1, 1, 1)
	stuck.Commit = 2
	w.report(1, false, stuck)
	w.commitAt(2, 2, 3)
	w.passHealthy(7)
	w.wantsIssues("store 1 has not applied what was committed seconds ago, in 1 replica (of shard 1)")
}

func TestAMajorityThatNeedsAHungDiskIsAnOutage(t *testing.T) {
	w := formed(t)
	w.reportStats(3, withProblem(pdpb.ProblemDiskHung))
	w.wants(w.status().Details[0].Outage, false)
	w.wants(w.Survey(w.now).Store(3).Conditions, fitness.DiskHung)
	w.reportStats(2, withProblem(pdpb.ProblemDiskHung))
	w.wants(w.status().Details[0].Outage, true)
}
