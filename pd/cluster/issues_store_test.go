package cluster

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (w *world) wantsIssues(want ...string) {
	w.Helper()
	w.wants(inOneLine(w.Issues(w.now)), want)
}

func (w *world) reportProblems(store int, problems ...*pdpb.StoreProblem) {
	w.Helper()
	if err := w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Stats: &pdpb.StoreStats{Problems: problems}}, w.now); err != nil {
		w.Fatal(err)
	}
}

// passReporting passes time after which the first three stores report.
func (w *world) passReporting(d time.Duration) {
	w.pass(d)
	for store := 1; store <= 3; store++ {
		w.report(store, false)
	}
}

func TestStoreProblemsAreReportedEvenAfterItDisconnects(t *testing.T) {
	w := newWorld(t)
	w.form()
	for _, kind := range append(pdpb.ProblemKinds(), "of_a_later_release") {
		w.reportProblems(3, &pdpb.StoreProblem{Kind: kind, What: "cause", Todo: "remedy"})
		w.wantsIssues("store 3 at 10.0.0.3:7600: cause: remedy")
		w.reportProblems(3)
		w.wantsIssues()
	}
	w.reportProblems(3, &pdpb.StoreProblem{Kind: pdpb.ProblemFailed, What: "cause", Todo: "remedy"})
	w.Hangup(w.sessions[3])
	w.wantsIssues("store 3 at 10.0.0.3:7600 is disconnected for 0 s; it last reported: cause: remedy")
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

func TestADeadLeaderIsReportedUntilTheNextElection(t *testing.T) {
	const orphan = "1 shard has no known leader"
	w := newWorld(t)
	w.form()
	w.Hangup(w.sessions[1])
	w.wantsIssues(orphan, "store 1 at 10.0.0.1:7600 is disconnected for 0 s: is it running, and can it reach this placement driver?")
	w.connect(1, 1)
	w.report(1, true, running(1, 1, 0, 100), running(2, 1, 0, 1))
	w.wantsIssues(orphan)
	w.report(3, false, running(1, 3, 3, 101))
	w.wantsIssues()
}

func TestTheSilenceOfANewStoreCountsFromItsFirstRegistration(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.passReporting(time.Hour)
	register := func(boot uint64) {
		w.Register(&metapb.Store{Id: 4, Addr: "new:1", State: metapb.StoreState_STORE_STATE_UP, Boot: boot}, 100+boot, w.now)
	}
	register(1)
	w.wantsIssues("store 4 at new:1 registered 0 s ago and has not reported yet")
	w.passReporting(6 * time.Second)
	register(2)
	w.wantsIssues("store 4 at new:1 registered 6 s ago and has not reported yet: " +
		"its log says whether its start failed; start it again, or `miructl store remove 4`")
}

func TestAStoreGetsAGracePeriodAfterAShardMoves(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.passReporting(time.Hour)
	w.ApplyShard(proto.CloneOf(w.shards[1].record), w.now)
	w.report(3, false, reserved(1, 3))
	w.wantsIssues()
	w.passReporting(6 * time.Second)
	w.wantsIssues("1 shard waits for store 3 to set up its replicas: look at its log")
}

func TestARemovedStoreIsListedWithoutReplicas(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.ApplyStore(&metapb.Store{Id: 1, State: metapb.StoreState_STORE_STATE_REMOVED}, 100)
	if s := w.StoreStatuses(w.now)[0]; s.Replicas != 0 || s.Leaders != 0 {
		t.Errorf("listed as %v", s)
	}
}
