package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func (w *world) wantsFindings(want ...string) {
	w.Helper()
	w.wants(inOneLine(w.Findings(w.now)), want)
}

func (w *world) reportProblems(store int, problems ...*pdpb.StoreProblem) {
	w.Helper()
	if err := w.Hear(w.sessions[store], &pdpb.StoreReport{Stats: &pdpb.StoreStats{Problems: problems}}, w.now); err != nil {
		w.Fatal(err)
	}
}

func TestEveryProblemOfAStoreIsAFindingAndOutlastsIt(t *testing.T) {
	w := newWorld(t)
	w.form()
	for _, kind := range append(pdpb.ProblemKinds(), "of_a_later_release") {
		w.reportProblems(3, &pdpb.StoreProblem{Kind: kind, What: "cause", Todo: "remedy"})
		w.wantsFindings("store 3 at 10.0.0.3:7600: cause: remedy")
		w.reportProblems(3)
		w.wantsFindings()
	}
	w.reportProblems(3, &pdpb.StoreProblem{Kind: pdpb.ProblemFailed, What: "cause", Todo: "remedy"})
	w.Hangup(w.sessions[3])
	w.wantsFindings("store 3 at 10.0.0.3:7600 is disconnected for 0 s; it last reported: cause: remedy")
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
