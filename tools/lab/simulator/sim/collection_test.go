package sim

import (
	"strings"
	"testing"
)

func TestEveryScenarioWithCollectionsChangesSomeAndRepeats(t *testing.T) {
	var sum Result
	misses := func() bool {
		return sum.DeepTrees == 0 || sum.Popped == 0 || sum.Overtaken == 0 || sum.Woken == 0 || sum.Reaps == 0 || sum.Prunes == 0 ||
			sum.InPieces == 0 || sum.Chunked == 0 || sum.Decided == 0 || sum.Splits == 0
	}
	// What a seed reaches changes with the timing of the stores, so further rounds may be needed.
	for i, round := uint64(0), uint64(len(collectionScenarios())); i < round || (misses() && i < 5*round); i++ {
		r := Run(CollectionSeeds+i, Options{Dir: memoryDir(t)})
		if r.Failure != "" || r.Ops+r.Chunked == 0 {
			t.Fatalf("seed %d (%s), after %d ops: %s", r.Seed, r.Scenario, r.Ops, r.Failure)
		}
		if i%3 == 2 {
			if again := Run(r.Seed, Options{Dir: memoryDir(t)}); again != r {
				t.Errorf("%+v and %+v", r, again)
			}
		}
		sum.add(&r)
	}
	if misses() {
		t.Errorf("the seeds miss a part of the protocol: %+v", sum)
	}
}

func TestOrdinaryCampaignsRunEveryScenarioWithCollections(t *testing.T) {
	missing := map[string]bool{}
	for _, p := range collectionScenarios() {
		missing[p.name] = true
	}
	for _, seed := range (&Campaign{From: 1, Seeds: 100}).seeds() {
		if p := bankScenarioOf(seed); p != nil {
			delete(missing, p.name)
		}
	}
	if len(missing) > 0 {
		t.Errorf("100 seeds do not run %v", missing)
	}
}

func TestOrdinarySeedsUseCollectionsToo(t *testing.T) {
	for seed := uint64(2); seed < 200; seed += mixEvery {
		r := Run(seed, Options{Dir: memoryDir(t)})
		if r.Failure != "" {
			t.Fatalf("seed %d (%s): %s", seed, r.Scenario, r.Failure)
		}
		if strings.Contains(r.Scenario, "with collections") && r.Ops > 0 {
			return
		}
	}
	t.Error("no seed has changed a collection")
}
