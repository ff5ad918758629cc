package health

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAHealthyClusterHasNoIssues(t *testing.T) {
	w := formed(t)
	for range 60 {
		w.pass(time.Second)
		for s := 1; s <= 3; s++ {
			w.report(s, false)
		}
	}
	w.wants(w.lines(), []string{})
	status := w.status()
	w.wants(status.Phase, cluster.PhaseRunning)
	w.wants(status.ShardsWithLeader, 2)
	w.wants(status.ShardsFullyReplicated, 2)
}

func TestALongListOfIssuesIsCutOff(t *testing.T) {
	w := formed(t)
	w.reportProblems(3, slices.Repeat([]*pdpb.StoreProblem{{What: "cause"}}, maxIssues+2)...)
	w.wants(w.lines()[maxIssues:], "[and 2 more issues]")
}
