package schedule

import (
	"math"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/shard/partition"
)

// A cut is the last hash of a split's first child. Each child needs at least cluster.MinShardHashes hashes. The
// functions of this file choose cuts (S29), and are pure.

// cutSeparating returns the split point that puts two hashes into different children, as near to the middle of the
// range as possible.
func cutSeparating(r partition.Range, a, b partition.Hash) (cut partition.Hash, found bool) {
	lowest := max(int64(min(a, b)), int64(r.First)+cluster.MinShardHashes-1)
	highest := min(int64(max(a, b))-1, int64(r.Last)-cluster.MinShardHashes)
	return partition.Hash(min(max(int64(cluster.Middle(r)), lowest), highest)), lowest <= highest
}

// hashWeight is the size or load of a namespace, in any unit.
type hashWeight struct {
	Hash  partition.Hash
	Value float64
}

// balancedCut returns the split point that divides the namespaces' weights most evenly, and leaves each child at
// least one namespace. The weights must be sorted by hash. Within the gap between two namespaces, the point lies as
// near to the middle of the range as possible, which best divides the keys that are spread by hash.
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

// IsolationPlan describes the splits that put one namespace's hash into a shard that has no other namespace.
type IsolationPlan struct {
	// Range is the range of the isolated shard after all splits.
	Range partition.Range
	// Cuts has the split points of up to two splits, in order. The second split divides a child of the first split.
	Cuts []partition.Hash
}

// interval is a range that includes both bounds. It is empty if the lower bound exceeds the upper bound. The bounds
// may lie outside the hash space.
type interval struct{ low, high int64 }

// planIsolation finds the narrowest part of a shard's range that contains the given hash but none of the other
// hashes, and that splits can turn into a shard. Among equally narrow parts it prefers the fewest splits.
func planIsolation(r partition.Range, hash partition.Hash, others []partition.Hash, minHashes int64) (best IsolationPlan, found bool) {
	first, last, h := int64(r.First), int64(r.Last), int64(hash)
	free := interval{first, last} // the gap between the nearest other namespaces on both sides
	for _, other := range others {
		if other <= hash {
			free.low = max(free.low, int64(other)+1)
		}
		if other >= hash {
			free.high = min(free.high, int64(other)-1)
		}
	}
	// Each end of the new shard either coincides with that end of the parent's range, or leaves enough hashes outside
	// for another shard.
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

// narrowestRange returns the narrowest range that begins in the first interval and ends in the second interval. The
// argument minHashes is its minimum width. The hash h lies as near to the middle of the result as possible.
func narrowestRange(start, end interval, h, minHashes int64) (_ partition.Range, found bool) {
	if start.low > start.high || end.low > end.high || end.high-start.low+1 < minHashes {
		return partition.Range{}, false
	}
	width := max(minHashes, end.low-start.high+1)
	lowest, highest := max(start.low, end.low-width+1), min(start.high, end.high-width+1)
	first := min(max(h-width/2, lowest), highest)
	return partition.Range{First: partition.Hash(first), Last: partition.Hash(first + width - 1)}, true
}

// cutsAround returns the split points that carve the inner range out of the outer range. The wider side is split off
// first, so that the second split has less to copy.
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
