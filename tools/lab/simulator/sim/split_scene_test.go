package sim

import (
	"testing"
	"time"
)

func TestEveryDirectedSplitReachesItsSituation(t *testing.T) {
	for i, d := range directedSplits() {
		seed := SplitSeeds + uint64(2*i+1)
		if r := Run(seed, Options{Dir: t.TempDir(), PorcupineTimeout: time.Second}); r.Scenario != d.name || r.Failure != "" {
			t.Errorf("seed %d should run %q, and runs %q: %s", seed, d.name, r.Scenario, r.Failure)
		}
	}
}

func TestOrdinaryCampaignsRunEveryDirectedSplit(t *testing.T) {
	run := map[string]bool{}
	for _, seed := range (&Campaign{From: 1, Seeds: 200}).seeds() {
		if d := directedSplitOf(seed); d != nil {
			run[d.name] = true
		}
	}
	if want := len(directedSplits()); len(run) != want {
		t.Errorf("200 seeds run %d of %d scenarios: %v", len(run), want, run)
	}
}
