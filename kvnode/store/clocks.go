package store

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
)

// A store whose clock is far from the others' should not lead (R34): the time of
// its shards, by which records expire, would be that of its clock. Stores tell
// their clocks with their beats. Worker 0 compares them; everybody else loads
// what it found.
//
// All clocks are kept as what they are ahead of this store's Elapsed, which
// nobody sets.

// timekeeping is what the clocks of the stores that were heard come to.
type timekeeping struct {
	median int64 // of the clocks, this store's included
	own    int64
	// astray says that the own clock is too far from the median.
	astray bool
	// fit are the other stores whose clocks are not.
	fit []ident.StoreID
}

// fewestClocks is how many clocks can tell which one is wrong. While fewer are
// known, what was found last stands.
const fewestClocks = 3

// readings are of another store's clock, by the beats of the last ticks in which
// any came.
type readings struct {
	last   [8]int64
	n      int
	newest uint64 // tick
}

// add takes a reading in. Those of one tick count as one: when a store stood
// still, all that came meanwhile is read at once, and late.
func (r *readings) add(ahead int64, tick uint64) {
	if r.n > 0 && r.newest == tick {
		newest := &r.last[(r.n-1)%len(r.last)]
		*newest = max(*newest, ahead)
		return
	}
	r.last[r.n%len(r.last)] = ahead
	r.n++
	r.newest = tick
}

// ahead is the greatest reading: a beat that was long on its way makes a clock
// look slow, and nothing makes one look fast.
func (r *readings) ahead() (int64, bool) {
	if r.n == 0 {
		return 0, false
	}
	return slices.Max(r.last[:min(r.n, len(r.last))]), true
}

// judge compares the clocks. Of an even number of them the slower one in the
// middle counts, so that all stores agree.
func judge(own int64, others map[ident.StoreID]int64, maxSkew int64) *timekeeping {
	if len(others)+1 < fewestClocks {
		return nil
	}
	all := []int64{own}
	for _, ahead := range others {
		all = append(all, ahead)
	}
	slices.Sort(all)
	t := &timekeeping{median: all[(len(all)-1)/2], own: own}
	near := func(ahead int64) bool { return ahead-t.median <= maxSkew && t.median-ahead <= maxSkew }
	t.astray = !near(own)
	for store, ahead := range others {
		if near(ahead) {
			t.fit = append(t.fit, store)
		}
	}
	slices.Sort(t.fit)
	return t
}

// judgeClocks publishes what the clocks that are heard come to.
func (w *worker) judgeClocks() {
	s, others := w.store, map[ident.StoreID]int64{}
	for _, n := range w.watch.neighbours {
		if ahead, ok := n.clock.ahead(); ok && w.hasHeard(n.store) {
			others[n.store] = ahead
		}
	}
	own := int64(s.config.Raft.Clock()) - int64(s.config.Raft.Elapsed())
	if next := judge(own, others, s.config.MaxClockSkew.Milliseconds()); next != nil {
		s.times.Store(next)
	}
}

// latest is the latest time that a leader here may set.
func (s *Store) latest() uint64 {
	t := s.times.Load()
	if t == nil {
		return math.MaxUint64
	}
	return uint64(max(0, t.median+int64(s.config.Raft.Elapsed())+s.config.MaxClockSkew.Milliseconds()))
}

// astray reports whether this store's clock is too far from the others'.
func (s *Store) astray() bool {
	t := s.times.Load()
	return t != nil && t.astray
}

// fit reports whether another store may lead.
func (s *Store) fit(store ident.StoreID) bool { return slices.Contains(s.times.Load().fit, store) }

// skew is by how many seconds this store's clock is ahead of the median.
func (s *Store) skew() float64 {
	t := s.times.Load()
	if t == nil {
		return 0
	}
	return float64(t.own-t.median) / 1000
}

// yieldEvery is how often a leadership is offered again, in election timeouts:
// while it is, writes are refused.
const yieldEvery = 4

// mindClock keeps a replica from leading while the clock is astray, and has it
// give its leadership away.
func (w *worker) mindClock(h *hosted) {
	astray := w.store.astray()
	h.replica.Reserve(astray)
	if astray && h.replica.Leads() && w.ticks >= h.yields {
		h.yields = w.ticks + uint64(yieldEvery*w.store.config.Raft.ElectionTicks)
		h.replica.Yield(w.store.fit)
		w.touch(h)
	}
}
