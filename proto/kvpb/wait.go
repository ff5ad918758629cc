package kvpb

import (
	"bytes"
	"math"
	"slices"
	"time"
)

const (
	// minWait is the shortest wait that is worth an allocation.
	minWait = 5 * time.Millisecond
	// maxWaits bounds the different things that one request remembers to have waited for.
	maxWaits = 8
)

// WaitFor returns a wait with only a cause and a duration, or nil if it is too short to matter.
func WaitFor(cause Wait_Cause, took time.Duration) *Wait {
	if took < minWait {
		return nil
	}
	return (&Wait{Cause: cause}).Lasting(took)
}

// Lasting sets the duration of w, and returns w.
func (w *Wait) Lasting(took time.Duration) *Wait {
	w.Micros = uint32(min(max(took.Microseconds(), 0), math.MaxUint32))
	return w
}

// Duration is zero for a nil Wait.
func (w *Wait) Duration() time.Duration { return time.Duration(w.GetMicros()) * time.Microsecond }

func (w *Wait) isFor(other *Wait) bool {
	return w.Cause == other.Cause && bytes.Equal(w.Key, other.Key) && w.NamespaceSum == other.NamespaceSum && w.UserSum == other.UserSum &&
		w.Shard == other.Shard && w.Store == other.Store
}

// Waits sums up how long one request has waited for each thing. It changes no Wait that it is given.
type Waits []*Wait

// Add counts a wait, which may be nil. In a full list it replaces the shortest.
func (all *Waits) Add(w *Wait) {
	if w == nil {
		return
	}
	w = &Wait{Cause: w.Cause, Micros: w.Micros, Key: w.Key, NamespaceSum: w.NamespaceSum, UserSum: w.UserSum, Shard: w.Shard, Store: w.Store}
	if i := slices.IndexFunc(*all, w.isFor); i >= 0 {
		(*all)[i].Lasting((*all)[i].Duration() + w.Duration())
		return
	}
	if len(*all) < maxWaits {
		*all = append(*all, w)
		return
	}
	(*all)[slices.Index(*all, slices.MinFunc(*all, compareWaits))] = w
}

// Longest returns the thing that took most time in all, or nil.
func (all Waits) Longest() *Wait {
	if len(all) == 0 {
		return nil
	}
	return slices.MaxFunc(all, compareWaits)
}

// LockedKey returns the key whose lock took most time, or nil.
func (all Waits) LockedKey() []byte {
	return slices.DeleteFunc(slices.Clone(all), func(w *Wait) bool { return w.Cause != Wait_CAUSE_LOCK || len(w.Key) == 0 }).Longest().GetKey()
}

func compareWaits(a, b *Wait) int { return int(int64(a.Micros) - int64(b.Micros)) }
