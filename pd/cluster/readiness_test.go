package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func withProblem(kind string) *pdpb.StoreStats {
	return &pdpb.StoreStats{Problems: []*pdpb.StoreProblem{{Kind: kind, What: kind, Todo: "repair it"}}}
}

func (w *world) reportStats(store int, stats *pdpb.StoreStats) {
	w.wants(w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Stats: stats}, w.now), nil)
}

// commitAt has stores report that they have applied shard 1 up to an index.
func (w *world) commitAt(index uint64, stores ...int) {
	for _, store := range stores {
		r := running(1, store, 1, 1)
		r.Commit, r.Applied = index, index
		w.report(store, false, r)
	}
}

func TestHealthAndStopsAgreeOnWhichReplicasAreReady(t *testing.T) {
	replica := func(change func(*pdpb.ReplicaReport)) func(*world) {
		r := running(1, 3, 1, 1)
		change(r)
		return func(w *world) { w.report(3, false, r) }
	}
	for why, harm := range map[fitness.Conditions]func(*world){
		fitness.Unresponsive:  func(w *world) { w.passWithLinks(3, reportedLinks{1: nil, 2: nil}) },
		fitness.DiskHung:      func(w *world) { w.reportStats(3, withProblem(pdpb.ProblemDiskHung)) },
		fitness.DiskSlow:      func(w *world) { w.reportStats(3, withProblem(pdpb.ProblemDiskSlow)) },
		fitness.WritesStalled: func(w *world) { w.reportStats(3, withProblem(pdpb.ProblemWritesStalled)) },
		fitness.DiskLow:       func(w *world) { w.reportStats(3, &pdpb.StoreStats{DiskLow: true}) },
		fitness.NotVoting:     replica(func(r *pdpb.ReplicaReport) { r.State = pdpb.ReplicaState_REPLICA_STATE_JOINING }),
		fitness.Suspended:     replica(func(r *pdpb.ReplicaReport) { r.Suspended = "damaged" }),
		fitness.Lagging:       replica(func(r *pdpb.ReplicaReport) { r.Receiving = &pdpb.SnapshotProgress{} }),
		fitness.AppliesLate: func(w *world) {
			w.commitAt(2, 1, 2)
			w.passHealthy(7)
		},
	} {
		t.Run(why.String(), func(t *testing.T) {
			w := formed(t)
			harm(w)
			w.wants(w.Summary(w.now).ShardsFullyReplicated < 2, true)
			_, err := w.GrantStop(1, w.now)
			w.wantsPart(err, "would stay; store 3 "+why.String())
			w.wants(w.SafeToStop(3, w.now), nil)

			w.commitAt(2, 1, 2, 3)
			w.passHealthy(1)
			w.wants(w.Summary(w.now).ShardsFullyReplicated, 2)
			w.wants(w.SafeToStop(1, w.now), nil)
		})
	}
}

func TestAFollowerThatIsOneReportBehindIsReady(t *testing.T) {
	w := formed(t)
	for second := range uint64(20) {
		w.commitAt(1000*second, 2, 3)
		w.pass(time.Second)
		w.commitAt(1000*(second+1), 1)
		w.wants(w.Summary(w.now).ShardsFullyReplicated, 2)
	}
}

func TestAStoreOfAFullClusterMayStop(t *testing.T) {
	w := formed(t)
	for store := 1; store <= 3; store++ {
		w.reportStats(store, &pdpb.StoreStats{DiskLow: true})
	}
	w.wants(w.SafeToStop(1, w.now), nil)
}

func (w *world) reportProblems(store int, problems ...*pdpb.StoreProblem) {
	w.Helper()
	if err := w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Stats: &pdpb.StoreStats{Problems: problems}}, w.now); err != nil {
		w.Fatal(err)
	}
}

func TestAStoreThatCannotVoteMakesStoppingAnotherUnsafe(t *testing.T) {
	for name, fault := range map[string]func(*world){
		"full log":     func(w *world) { w.reportProblems(3, &pdpb.StoreProblem{Kind: pdpb.ProblemLogFull}) },
		"disconnected": func(w *world) { w.Hangup(w.sessions[3]) },
	} {
		w := newWorld(t)
		w.form()
		fault(w)
		if other, itself := w.SafeToStop(1, w.now), w.SafeToStop(3, w.now); other == nil || itself != nil {
			t.Errorf("%s: stop store 1: %v; stop store 3: %v", name, other, itself)
		}
	}
}
