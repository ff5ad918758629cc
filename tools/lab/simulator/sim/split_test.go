package sim

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
)

func TestAFewSeedsWithSplits(t *testing.T) {
	var sum Result
	for seed := uint64(SplitSeeds); seed < SplitSeeds+10; seed++ {
		r := Run(seed, Options{Dir: t.TempDir(), PorcupineTimeout: time.Second})
		if r.Failure != "" {
			t.Fatalf("seed %d (%s): %s", seed, r.Scenario, r.Failure)
		}
		sum.add(&r)
	}
	if sum.Splits == 0 || sum.VoidSplits == 0 {
		t.Errorf("%d splits ended and %d were given up", sum.Splits, sum.VoidSplits)
	}
}

func TestASplitWithoutFaultsIsDoneAtTheFirstAttempt(t *testing.T) {
	w := newWorld(SplitSeeds, t.TempDir(), nil)
	defer w.stop()
	w.shape.retain = 1 << 20 // a snapshot would cost a store its copy
	w.runPhases(scenario{act: func(w *World) {
		if !w.beginSplit(targetShard) || !w.awaitSplit(targetShard, metapb.SplitState_SPLIT_STATE_DONE, second) {
			w.fail("the split is %v", w.pd.records[targetShard-1].Split)
		}
	}})
	if w.failure != "" {
		t.Fatal(w.failure)
	}
}
