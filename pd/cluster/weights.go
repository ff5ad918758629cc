package cluster

import (
	"math"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// WeightScale says what the weights of stores mean. The driver takes it from the stores once, and keeps it in etcd. So
// a store's [Weights] depend on no other store.
type WeightScale struct {
	// UnitBytes is the size of a disk of weight 1, or zero if no disk has given a measure yet.
	UnitBytes uint64
	// Earlier holds the weights that administrators had set when the scale was taken. Until one of them is changed, it
	// is also the store's weight for leaders, so that an upgrade moves no leader.
	Earlier map[ident.StoreID]float64
}

// Weights are a store's relative shares of the replicas and of the leaders.
type Weights struct{ Replicas, Leaders float64 }

// LeaderWeight is a share of the leaders that an administrator has set. It replaces the share that follows from the
// store's weight, and moves no replica.
type LeaderWeight struct {
	Weight float64
	// Left is how much longer it lasts, or zero if it has no end.
	Left time.Duration
}

// leaderWeightOf returns the store's weight for leaders, or nil if it has none. One that has ended stays in the record,
// so its end needs no write to etcd.
func (v *View) leaderWeightOf(s *store, now time.Time) *LeaderWeight {
	if s.record.LeaderWeight == nil || s.wasRemoved() {
		return nil
	}
	if s.record.LeaderWeightUntilMs == 0 {
		return &LeaderWeight{Weight: *s.record.LeaderWeight}
	}
	if left := v.dates.Until(s.record.LeaderWeightUntilMs, now); left > 0 {
		return &LeaderWeight{Weight: *s.record.LeaderWeight, Left: left}
	}
	return nil
}

// Lasts returns a phrase such as "for another 59m30s".
func (w LeaderWeight) Lasts() string {
	if w.Left == 0 {
		return "until it is reset"
	}
	return "for another " + w.Left.Round(time.Second).String()
}

// KeptFromLeading reports whether an administrator has set the store's weight for leaders to 0. Only the schedulers
// know that. The store still campaigns, so no shard is ever without a leader for its sake.
func (s *StoreInfo) KeptFromLeading() bool {
	return s.LeaderWeight != nil && s.LeaderWeight.Weight == 0
}

// SetWeightScale applies the scale from etcd, which is zero if there is none.
func (v *View) SetWeightScale(scale WeightScale) { v.weightScale = scale }

// Or returns the scale, or if it is zero, the one that the stores suggest. Its unit is the median of the disks whose
// stores have no set weight.
func (scale WeightScale) Or(stores []StoreInfo) WeightScale {
	if scale.UnitBytes > 0 {
		return scale
	}
	scale.Earlier = map[ident.StoreID]float64{}
	var sizes []uint64
	for i := range stores {
		if s := &stores[i]; s.HasWeight {
			scale.Earlier[s.ID] = s.Weight
		} else if s.hasDisk() {
			sizes = append(sizes, s.CapacityBytes)
		}
	}
	if len(sizes) > 0 {
		slices.Sort(sizes)
		scale.UnitBytes = sizes[len(sizes)/2]
	}
	return scale
}

// Weigh returns the weights of the stores.
//
// Without a set weight, a store gets replicas by the size of its disk, so that all disks fill at the same rate, and has
// the weight 1 for leaders, which cost CPU and no space. A set weight between these two numbers therefore leaves the
// leaders alone. Beyond them, it changes the leaders by the same factor as the replicas.
func (scale WeightScale) Weigh(stores []StoreInfo) []Weights {
	scale = scale.Or(stores)
	all := make([]Weights, len(stores))
	for i := range stores {
		s := &stores[i]
		disk := scale.weightOfDisk(s)
		switch earlier, found := scale.Earlier[s.ID]; {
		case !s.HasWeight:
			all[i] = Weights{s.Weight * disk, s.Weight}
		case found && earlier == s.Weight:
			all[i] = Weights{s.Weight, s.Weight}
		default:
			nearest := min(max(s.Weight, min(1, disk)), max(1, disk))
			all[i] = Weights{s.Weight, s.Weight / nearest}
		}
		if s.LeaderWeight != nil && s.Weight > 0 {
			all[i].Leaders = s.LeaderWeight.Weight
		}
	}
	return all
}

// weightOfDisk returns the size of a store's disk in units, or 1 if it is unknown. It is rounded as `miructl store ls`
// shows it. It ignores the free space, which changes with every compaction and would keep replicas moving.
func (scale WeightScale) weightOfDisk(s *StoreInfo) float64 {
	if scale.UnitBytes == 0 || !s.hasDisk() {
		return 1
	}
	weight := weightOfRatio(float64(s.CapacityBytes) / float64(scale.UnitBytes))
	// Keep three decimals and three digits. Weights are tiny if stores on a huge file system get their capacities later.
	precision := 1000.0
	for weight*precision < 100 {
		precision *= 10
	}
	return math.Round(weight*precision) / precision
}

func (s *StoreInfo) hasDisk() bool {
	return s.CapacityBytes > 0 && s.State != metapb.StoreState_STORE_STATE_REMOVED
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
