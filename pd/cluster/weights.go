package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
)

// ReplicaWeights returns each store's relative share of the replicas. A weight that an administrator has set counts as
// it is. The other stores get the size of their disk divided by the median of these sizes, so that all disks fill at
// the same rate, and a usual store has the weight 1. So has a store that has not reported a size.
//
// The weight ignores the free space, which changes with every compaction and would keep replicas moving.
func ReplicaWeights(stores []StoreInfo) []float64 {
	var sizes []uint64
	for i := range stores {
		if stores[i].followsDisk() {
			sizes = append(sizes, stores[i].CapacityBytes)
		}
	}
	slices.Sort(sizes)
	weights := make([]float64, len(stores))
	for i := range stores {
		weights[i] = stores[i].Weight
		if stores[i].followsDisk() {
			weights[i] *= weightOfRatio(float64(stores[i].CapacityBytes) / float64(sizes[len(sizes)/2]))
		}
	}
	return weights
}

func (s *StoreInfo) followsDisk() bool {
	return !s.HasWeight && s.CapacityBytes > 0 && s.State != metapb.StoreState_STORE_STATE_REMOVED
}

// weightOfRatio returns 1 for a ratio within sameSizeRatio of 1, and the ratio itself from the square of that factor
// on. It has no step in between, because some file systems, such as ZFS, report a size that varies.
func weightOfRatio(ratio float64) float64 {
	if ratio < 1 {
		return 1 / weightOfRatio(1/ratio)
	}
	beyond := max(1, ratio/sameSizeRatio)
	return min(ratio, beyond*beyond)
}
