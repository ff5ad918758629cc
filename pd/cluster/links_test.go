package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// reportedLinks are the broken links of each reporting store.
type reportedLinks map[int][]*pdpb.BrokenLink

func refusedBy(store uint64) []*pdpb.BrokenLink {
	return []*pdpb.BrokenLink{{Store: store, Cause: "refused"}}
}

// passWithLinks has the listed stores report once a second.
func (w *world) passWithLinks(seconds int, links reportedLinks) {
	w.Helper()
	for range seconds {
		w.pass(time.Second)
		for store, broken := range links {
			for _, l := range broken {
				l.ForMs += 1000
			}
			w.wants(w.ApplyReport(w.sessions[store], &pdpb.StoreReport{Stats: &pdpb.StoreStats{BrokenLinks: broken}}, w.now), nil)
		}
	}
}

func (w *world) passHealthy(seconds int) {
	w.passWithLinks(seconds, reportedLinks{1: nil, 2: nil, 3: nil})
}

func formed(t *testing.T) *world {
	w := newWorld(t)
	w.form()
	return w
}

func TestAReplicaThatIsCutOffFromItsLeaderDoesNotCount(t *testing.T) {
	for _, links := range []reportedLinks{{1: refusedBy(3)}, {3: refusedBy(1)}} {
		w := formed(t) // store 1 leads shard 1, and store 2 shard 2
		w.passWithLinks(1, links)
		w.wants(w.Summary(w.now).ShardsFullyReplicated, 1)
		w.wants(w.Survey(w.now).Shard(1).LiveVoters(), "[1 2]")
		w.wants(w.Survey(w.now).Shard(2).LiveVoters(), "[1 2 3]")
	}
}

func TestAStopNeedsLinksBetweenTheStoresThatStay(t *testing.T) {
	w := formed(t)
	w.passWithLinks(1, reportedLinks{2: refusedBy(1), 3: refusedBy(1)})
	w.wantsPart(w.SafeToStop(2, w.now), "store 3 cannot reach store 1")
	w.wantsPart(w.SafeToStop(3, w.now), "store 2 cannot reach store 1")
	w.wants(w.SafeToStop(1, w.now), nil)

	// The leader of shard 1 reaches both followers, which could not elect another.
	w.passWithLinks(1, reportedLinks{2: refusedBy(3), 3: nil})
	w.wantsPart(w.SafeToStop(1, w.now), "shard 1 that would stay cannot form a majority: store 2 cannot reach store 3")
}

func (w *world) restart(store int, boot uint64) {
	w.register(store, boot)
	w.connect(store, boot)
	w.report(store, true, running(1, store, 1, 1), running(2, store, 2, 1))
}

func TestSilenceCountsOnlyWhereHeartbeatsAreDue(t *testing.T) {
	for name, silence := range map[string]func(*world){
		"no common shard": func(w *world) { w.report(3, true) },
		"full log":        func(w *world) { w.reportProblems(3, &pdpb.StoreProblem{Kind: pdpb.ProblemLogFull}) },
	} {
		w := formed(t)
		silence(w)
		w.passWithLinks(1, reportedLinks{1: {{Store: 3, Inbound: true}, {Store: 99}}})
		if links := w.Survey(w.now).BrokenLinks; len(links) > 0 {
			t.Errorf("%s: %v", name, links)
		}
	}
}

func TestAnsweringAReportCostsNothingForTheBrokenLinksOfOtherStores(t *testing.T) {
	w := formed(t)
	readiness := func() { w.StoreReadiness(w.sessions[1], w.now) }
	w.passHealthy(1)
	before := testing.AllocsPerRun(10, readiness)
	w.passWithLinks(1, reportedLinks{1: nil, 2: nil, 3: refusedBy(4)})
	w.register(4, 1)
	if after := testing.AllocsPerRun(10, readiness); after > before {
		t.Errorf("%v allocations have become %v", before, after)
	}
}
