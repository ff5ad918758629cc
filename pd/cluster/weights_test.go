package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

func disksOf(sizes ...uint64) []StoreInfo {
	var stores []StoreInfo
	for i, size := range sizes {
		stores = append(stores, StoreInfo{ID: ident.StoreID(i + 1), Weight: 1, CapacityBytes: size})
	}
	return stores
}

func withWeight(stores []StoreInfo, at int, weight float64) []StoreInfo {
	stores = slices.Clone(stores)
	stores[at].Weight, stores[at].HasWeight = weight, true
	return stores
}

// These are also the weights that a release without a stored scale gives, so an upgrade moves nothing.
func TestTheFirstScaleFollowsTheDisksWithoutASetWeight(t *testing.T) {
	removed := disksOf(100, 5000, 5000)
	removed[1].State, removed[2].State = metapb.StoreState_STORE_STATE_REMOVED, metapb.StoreState_STORE_STATE_REMOVED
	for _, c := range []struct {
		stores            []StoreInfo
		replicas, leaders string
	}{
		{nil, "[]", "[]"},
		{disksOf(0, 0), "[1 1]", "[1 1]"},
		{disksOf(100, 200, 400, 400, 400, 0), "[0.25 0.5 1 1 1 1]", "[1 1 1 1 1 1]"},
		{disksOf(912, 1000, 1099), "[1 1 1]", "[1 1 1]"},
		{disksOf(1000, 1000, 1000, 1110, 1250), "[1 1 1 1.018 1.25]", "[1 1 1 1 1]"},
		{disksOf(1, 2, 3e6, 3e6), "[3.33e-07 6.67e-07 1 1]", "[1 1 1 1]"},
		{withWeight(withWeight(disksOf(100, 5000, 5000), 1, 2), 2, 2), "[1 2 2]", "[1 2 2]"},
		{withWeight(withWeight(disksOf(100, 400), 0, 1), 1, 3), "[1 3]", "[1 3]"},
		{removed, "[1 1 1]", "[1 1 1]"},
	} {
		var replicas, leaders []float64
		for _, w := range (WeightScale{}).Or(c.stores).Weigh(c.stores) {
			replicas, leaders = append(replicas, w.Replicas), append(leaders, w.Leaders)
		}
		if fmt.Sprint(replicas) != c.replicas || fmt.Sprint(leaders) != c.leaders {
			t.Errorf("weights %v and %v, want %s and %s", replicas, leaders, c.replicas, c.leaders)
		}
	}
}

func TestAStoresWeightsDependOnNoOtherStore(t *testing.T) {
	stores := withWeight(disksOf(2001, 2001, 8050, 8050, 32000, 16000), 5, 2)
	scale := WeightScale{}.Or(stores)
	want := scale.Weigh(stores)
	for at := range stores {
		if got := scale.Weigh(withWeight(stores, at, want[at].Replicas)); !slices.Equal(got, want) {
			t.Errorf("store %d was given the weight that it had: %v, want %v", at+1, got, want)
		}
		others := slices.Delete(slices.Clone(want), at, at+1)
		if got := slices.Delete(scale.Weigh(withWeight(stores, at, 7)), at, at+1); !slices.Equal(got, others) {
			t.Errorf("store %d was given the weight 7: the others have %v, want %v", at+1, got, others)
		}
		if got := scale.Weigh(slices.Delete(slices.Clone(stores), at, at+1)); !slices.Equal(got, others) {
			t.Errorf("without store %d: %v, want %v", at+1, got, others)
		}
	}
	if got := scale.Weigh(slices.Concat(stores, disksOf(500, 500, 500, 500))); !slices.Equal(got[:len(want)], want) {
		t.Errorf("with more stores: %v, want %v", got, want)
	}
}

func TestASetWeightChangesTheLeadersOnlyBeyondOneAndThatOfTheDisk(t *testing.T) {
	for _, c := range []struct {
		disk            uint64
		weight, leaders float64
	}{
		{100, 0, 0},
		{100, 0.5, 0.5},
		{100, 2, 2},
		{400, 0.5, 0.5},
		{400, 1, 1},
		{400, 2, 1},
		{400, 8, 2},
		{25, 0, 0},
		{25, 0.125, 0.5},
		{25, 0.5, 1},
		{25, 2, 2},
	} {
		got := WeightScale{UnitBytes: 100}.Weigh(withWeight(disksOf(c.disk), 0, c.weight))[0]
		if want := (Weights{c.weight, c.leaders}); got != want {
			t.Errorf("a disk of %d: %v, want %v", c.disk, got, want)
		}
	}
}
