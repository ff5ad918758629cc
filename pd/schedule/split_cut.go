package schedule

import (
	"math"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/shard/partition"
)

// This file has pure functions that choose where to split a shard's hash range (S29). The split point is called a
// cut, and is the last hash that goes to the lower child. Each child's range must span at least
// cluster.MinShardHashes hashes.

// cutSeparating finds where to split the hash range r so that two given hashes end up in different shards. It picks
// the point nearest to the middle of r. It returns false if there is no such point, or if a resulting range would be
// too narrow.
func cutSeparating(r partition.Range, a, b partition.Hash) (cut partition.Hash, found bool) {
	lowest := max(int64(min(a, b)), int64(r.First)+cluster.MinShardHashes-1)
	highest := min(int64(max(a, b))-1, int64(r.Last)-cluster.MinShardHashes)
	return partition.Hash(min(max(int64(cluster.Middle(r)), lowest), highest)), lowest <= highest
}

// hashWeight describes a namespace whose keys all have the same hash. Value is the namespace's size or load, in any
// unit.
type hashWeight struct {
	Hash  partition.Hash
	Value float64
}

// balancedCut chooses where to split a shard that holds several namespaces. "weights" gives the size or load of each
// namespace, sorted by hash.
//
// The cut divides the total weight as evenly as possible. That leaves a choice of points between two neighbouring
// namespaces. The point nearest to the middle of r wins, to divide the shard's other keys evenly too.
func balancedCut(r partition.Range, weights []hashWeight) (cut partition.Hash, found bool) {
	var total, below float64
	for _, w := range weights {
		total += w.Value
	}
	leastDifference := math.Inf(1)
	for i := 1; i < len(weights); i++ {
		below += weights[i-1].Value
		candidate, possible := cutSeparating(r, weights[i-1].Hash, weights[i].Hash)
		if difference := math.Abs(total - 2*below); possible && difference < leastDifference {
			cut, found, leastDifference = candidate, true, difference
		}
	}
	return cut, found
}

// IsolationPlan describes the splits that give a namespace a shard of its own. All keys of the namespace have the
// same hash, so the splits cut out a small range around that hash.
type IsolationPlan struct {
	// Range is the goal of the plan: the hash range of the new shard that will be dedicated to one namespace.
	Range partition.Range
	// Cuts has the split points of up to two splits, in order. The second split divides a child of the first split.
	Cuts []partition.Hash
}

// interval is a range that includes both bounds. It is empty if the lower bound exceeds the upper bound. The bounds
// may lie outside the hash space.
type interval struct{ low, high int64 }

// planIsolation plans how to split the hash range r so that one namespace gets a shard of its own. The arguments give
// the hash of this namespace, and those of the other namespaces.
//
// The dedicated shard is made as narrow as possible, but every resulting range must be at least minHashes wide. In a
// tie, the plan with fewer splits wins.
func planIsolation(r partition.Range, hash partition.Hash, others []partition.Hash, minHashes int64) (best IsolationPlan, found bool) {
	first, last, h := int64(r.First), int64(r.Last), int64(hash)
	// Find the gap around this namespace's hash, up to the nearest other namespace on each side.
	free := interval{first, last}
	for _, other := range others {
		if other <= hash {
			free.low = max(free.low, int64(other)+1)
		}
		if other >= hash {
			free.high = min(free.high, int64(other)-1)
		}
	}
	// The namespace gets a new shard around its hash h. List where that shard may start and end. The leftovers of the
	// range r become shards too, so each must be empty or at least minHashes wide.
	starts := []interval{{free.low, first}, {max(free.low, first+minHashes), h}}
	ends := []interval{{last, free.high}, {h, min(free.high, last-minHashes)}}
	for _, start := range starts {
		for _, end := range ends {
			narrowest, possible := narrowestRange(start, end, h, minHashes)
			if !possible {
				continue
			}
			plan := IsolationPlan{Range: narrowest, Cuts: cutsAround(r, narrowest)}
			if !found || plan.isBetter(best) {
				best, found = plan, true
			}
		}
	}
	return best, found
}

// narrowestRange returns the smallest hash range that begins within the first interval, ends within the second, and
// has at least minHashes hashes. If there are several, it picks the one that is best centred on the hash h.
func narrowestRange(start, end interval, h, minHashes int64) (_ partition.Range, found bool) {
	if start.low > start.high || end.low > end.high || end.high-start.low+1 < minHashes {
		return partition.Range{}, false
	}
	width := max(minHashes, end.low-start.high+1)
	lowest, highest := max(start.low, end.low-width+1), min(start.high, end.high-width+1)
	first := min(max(h-width/2, lowest), highest)
	return partition.Range{First: partition.Hash(first), Last: partition.Hash(first + width - 1)}, true
}

// cutsAround returns the split points that carve the inner hash range out of the outer one. There may be a remainder
// on each side of the inner range. The larger remainder is split off first, so that the second split has less data to
// copy.
func cutsAround(outer, inner partition.Range) (cuts []partition.Hash) {
	before, after := inner.First-outer.First, outer.Last-inner.Last
	if before > 0 {
		cuts = append(cuts, inner.First-1)
	}
	if after > 0 {
		cuts = append(cuts, inner.Last)
	}
	if before > 0 && after > before {
		cuts[0], cuts[1] = cuts[1], cuts[0]
	}
	return cuts
}

func (i IsolationPlan) isBetter(other IsolationPlan) bool {
	if cluster.Width(i.Range) != cluster.Width(other.Range) {
		return cluster.Width(i.Range) < cluster.Width(other.Range)
	}
	return len(i.Cuts) < len(other.Cuts)
}
