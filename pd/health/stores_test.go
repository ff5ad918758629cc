package health

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestStoreProblemsAreReportedEvenAfterItDisconnects(t *testing.T) {
	w := formed(t)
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

func TestTheSilenceOfANewStoreCountsFromItsFirstRegistration(t *testing.T) {
	w := formed(t)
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
	w := formed(t)
	w.passReporting(time.Hour)
	w.ApplyShard(w.record(1), w.now)
	w.report(3, false, reserved(1, 3))
	w.wantsIssues()
	w.passReporting(6 * time.Second)
	w.wantsIssues("1 shard waits for store 3 to set up its replicas: look at its log")
}

func TestAFlappingStoreIsANoticeAndNoIssue(t *testing.T) {
	w := formed(t)
	w.restart(3, 2)
	w.restart(3, 3)
	w.passHealthy(10)
	w.wantsKinds()
	w.wantsPart(w.status().Notices, "store 3 gets no leaders or new replicas for another 50 s")
	w.passHealthy(50)
	w.wants(len(w.status().Notices), 0)
}

// startIt is the remedy for a missing store.
const startIt = "is it running, and can it reach this placement driver? If it has stopped, start it with the same command"

// An administrator can raise the timeout after which a store counts as disconnected.
func TestASilentStoreIsNotReportedAsUp(t *testing.T) {
	w := formed(t)
	timing := cluster.DefaultTiming
	timing.Disconnected = time.Minute
	w.SetTiming(timing)
	w.pass(10 * time.Second)
	w.report(1, false)
	w.report(2, false)
	w.wants(w.lines(), []string{
		"store 3 at 10.0.0.3:7600 is silent for 10 s: " + startIt,
	})
}

func TestADeadStoreIsStartedBeforeItIsRemoved(t *testing.T) {
	w := formed(t)
	w.Hangup(w.sessions[3])
	w.pass(time.Hour)
	w.report(1, false)
	w.report(2, false)
	w.wantsPart(w.lines(), "start it with the same command; only if it will not come back, `miructl store remove 3`")
}

func TestDuplicateStoreAddressesAreReported(t *testing.T) {
	w := formed(t)
	w.ApplyStore(&metapb.Store{Id: 4, Addr: "10.0.0.2:7600", State: metapb.StoreState_STORE_STATE_UP, Boot: 1}, 100)
	if f := w.lines(); len(f) != 2 || !strings.Contains(f[1], "stores 2 and 4 share the address 10.0.0.2:7600") {
		t.Errorf("issues: %v", f)
	}
}

func TestASuccessorRequiresNoActionUnlessBothStoresRun(t *testing.T) {
	w := formed(t)
	w.pass(time.Second)
	w.Register(&metapb.Store{
		Id: 4, Addr: "10.0.0.3:7600", State: metapb.StoreState_STORE_STATE_UP, Boot: 1, Nonce: 10, DirectoryId: "dir-4", Line: 3,
	}, 100, w.now)
	w.connect(4, 1)
	w.report(4, true)
	w.passWithLinks(16, reportedLinks{1: nil, 2: nil, 4: nil})
	w.wantsKinds(pdpb.FindingStoreSucceeded)
	w.wants(w.issues()[0].Todo, "")
	w.report(3, false)
	w.wantsPart(w.issues(), "stores 3 and 4 share the address")
}

func TestAReplacementThatNeedsAnApprovalNamesTheCommand(t *testing.T) {
	w := formed(t)
	earlier := &metapb.Store{Id: 4}
	cluster.MarkReplaced(earlier, w.now)
	w.ApplyStore(earlier, 100)
	w.wantsIssues() // no shard counts on it
	w.Hangup(w.sessions[3])
	w.wantsPart(w.Replacements().Obstacle(&pdpb.ReplaceStoreRequest{Store: 3}, w.now), "approval")
	w.wantsPart(w.issues()[0].Todo, "`miructl store replace 3`")
}

func TestAStoreThatCannotBeReplacedIsSentToItsRightDirectory(t *testing.T) {
	w := formed(t)
	for _, session := range w.sessions {
		w.Hangup(session)
	}
	w.wantsPart(w.Replacements().Obstacle(&pdpb.ReplaceStoreRequest{Store: 3}, w.now), "shard")
	w.wantsPart(w.issues(), "start it on the right directory; otherwise keep its files")
}

func TestAGrantToStopIsANoticeAndNoIssue(t *testing.T) {
	w := formed(t)
	w.SetStopGrant(cluster.StopGrant{Store: 3, Boot: 1, Until: w.now.Add(time.Minute)}, w.now)
	w.wantsKinds()
	w.wantsPart(w.status().Notices, "store 3 holds the grant to stop")
}
