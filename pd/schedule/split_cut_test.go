package schedule

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/shard/partition"
)

// narrowestBySearch tries every sequence of splits. It returns zero if none isolates the hash.
func narrowestBySearch(r partition.Range, hash partition.Hash, others []partition.Hash, minHashes uint64) (width uint64) {
	if !slices.ContainsFunc(others, r.Contains) {
		width = cluster.Width(r)
	}
	for cut := r.First; cut < r.Last; cut++ {
		child, allowed := childWith(r, cut, hash, minHashes)
		if !allowed {
			continue
		}
		if w := narrowestBySearch(child, hash, others, minHashes); w != 0 && (width == 0 || w < width) {
			width = w
		}
	}
	return width
}

func childWith(r partition.Range, cut, hash partition.Hash, minHashes uint64) (child partition.Range, allowed bool) {
	low, high := partition.Range{First: r.First, Last: cut}, partition.Range{First: cut + 1, Last: r.Last}
	allowed = r.First <= cut && cut < r.Last && min(cluster.Width(low), cluster.Width(high)) >= minHashes
	if low.Contains(hash) {
		return low, allowed
	}
	return high, allowed
}

func TestAnIsolationIsAsNarrowAsAnySequenceOfSplits(t *testing.T) {
	const minHashes = 4
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		width := minHashes + random.Uint32N(4*minHashes)
		first := []uint32{0, 1000, math.MaxUint32 - width + 1}[random.IntN(3)]
		draw := func() partition.Hash { return partition.Hash(first + random.Uint32N(width)) }
		r, hash := partition.Range{First: partition.Hash(first), Last: partition.Hash(first + width - 1)}, draw()
		others := []partition.Hash{draw(), draw(), draw()}[:random.IntN(4)]

		want := narrowestBySearch(r, hash, others, minHashes)
		plan, found := planIsolation(r, hash, others, minHashes)
		if found != (want != 0) || (found && cluster.Width(plan.Range) != want) {
			t.Fatalf("%08x in %v beside %08x: planned %v, %v, and the narrowest has %d hashes", hash, r, others, plan, found, want)
		}
		// The driver plans again after each split.
		for len(plan.Cuts) > 0 {
			child, allowed := childWith(r, plan.Cuts[0], hash, minHashes)
			others = slices.DeleteFunc(others, func(h partition.Hash) bool { return !child.Contains(h) })
			next, _ := planIsolation(child, hash, others, minHashes)
			if !allowed || len(next.Cuts) != len(plan.Cuts)-1 {
				t.Fatalf("%08x in %v: %v is followed by %v", hash, r, plan, next)
			}
			r, plan = child, next
		}
		if found && (cluster.Width(r) != want || len(others) > 0) {
			t.Fatalf("%08x ends in %v beside %08x, want %d hashes", hash, r, others, want)
		}
	}
}

func TestAnIsolationRemovesTheWiderSideFirst(t *testing.T) {
	for _, hash := range []partition.Hash{1 << 24, math.MaxUint32 - 1<<24} {
		plan, _ := planIsolation(partition.Whole, hash, nil, cluster.MinShardHashes)
		if child, _ := childWith(partition.Whole, plan.Cuts[0], hash, cluster.MinShardHashes); cluster.Width(child) > 1<<25 {
			t.Errorf("the second split for %08x copies %v", hash, child)
		}
	}
}

func TestABalancedCutLiesBetweenTheWeights(t *testing.T) {
	const m = cluster.MinShardHashes
	r := partition.Range{Last: 100*m - 1}
	for name, c := range map[string]struct {
		weights []hashWeight
		want    partition.Hash // zero for none
	}{
		"one":                    {[]hashWeight{{10 * m, 1}}, 0},
		"around the middle":      {[]hashWeight{{10 * m, 1}, {90 * m, 9}}, cluster.Middle(r)},
		"below the middle":       {[]hashWeight{{10 * m, 1}, {20 * m, 1}}, 20*m - 1},
		"above the middle":       {[]hashWeight{{80 * m, 1}, {90 * m, 1}}, 80 * m},
		"adjacent":               {[]hashWeight{{10 * m, 1}, {10*m + 1, 1}}, 10 * m},
		"equal hashes":           {[]hashWeight{{10 * m, 1}, {10 * m, 1}}, 0},
		"one outweighs two":      {[]hashWeight{{10 * m, 5}, {20 * m, 2}, {70 * m, 2}}, 20*m - 1},
		"both at the start":      {[]hashWeight{{0, 1}, {m - 1, 1}}, 0},
		"just beyond the start":  {[]hashWeight{{0, 1}, {m, 1}}, m - 1},
		"both at the end":        {[]hashWeight{{99 * m, 1}, {100*m - 1, 1}}, 0},
		"the best gap is closed": {[]hashWeight{{0, 5}, {5, 4}, {20 * m, 1}}, 20*m - 1},
	} {
		if cut, found := balancedCut(r, c.weights); cut != c.want || found != (c.want != 0) {
			t.Errorf("%s: got %d, %v, want %d", name, cut, found, c.want)
		}
	}
}
