package store

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
)

// This file detects stores with skewed clocks. Such a store should not lead, because the leader's clock decides when
// records expire (R34).
//
// Each store sends its time in its heartbeats. The receiver keeps that time as an offset from its own monotonic
// clock, Config.Raft.Elapsed. Worker 0 compares the offsets, and publishes the result.

// clockStatus is the result of comparing the clocks of the live stores.
type clockStatus struct {
	median int64 // median is the median of all live stores' clocks, as an offset from this store's monotonic clock.
	own    int64
	// skewed is set if this store's clock is too far from the median.
	skewed bool
	// skewedStores lists the other stores whose clocks are too far from the median.
	skewedStores []ident.StoreID
}

// clockSamples holds the latest readings of another store's clock, one per tick. Each is an offset from this store's
// monotonic clock.
type clockSamples struct {
	last   [8]int64
	n      int
	newest uint64 // the tick of the newest sample
}

// add records how far another store's clock is ahead, as measured from one heartbeat. A delayed heartbeat gives a
// value that is too small. So add keeps only the largest value of each tick. Without this rule, one burst of delayed
// heartbeats could push all good samples out of r.last.
func (r *clockSamples) add(ahead int64, tick uint64) {
	if r.n > 0 && r.newest == tick {
		newest := &r.last[(r.n-1)%len(r.last)]
		*newest = max(*newest, ahead)
		return
	}
	r.last[r.n%len(r.last)] = ahead
	r.n++
	r.newest = tick
}

// ahead estimates how far the other store's clock is ahead of this store's monotonic clock. It uses the largest
// sample, because network delay can only make a clock look behind.
func (r *clockSamples) ahead() (int64, bool) {
	if r.n == 0 {
		return 0, false
	}
	return slices.Max(r.last[:min(r.n, len(r.last))]), true
}

// compareClocks computes the median of the stores' clocks. A store counts as skewed if its clock is more than maxSkew
// from the median. Of two middle clocks, the lower is the median, so every store picks the same clock.
func compareClocks(own int64, others map[ident.StoreID]int64, maxSkew int64) *clockStatus {
	if len(others)+1 < minClocks {
		return nil
	}
	all := []int64{own}
	for _, ahead := range others {
		all = append(all, ahead)
	}
	slices.Sort(all)
	t := &clockStatus{median: all[(len(all)-1)/2], own: own}
	near := func(ahead int64) bool { return ahead-t.median <= maxSkew && t.median-ahead <= maxSkew }
	t.skewed = !near(own)
	for store, ahead := range others {
		if !near(ahead) {
			t.skewedStores = append(t.skewedStores, store)
		}
	}
	slices.Sort(t.skewedStores)
	return t
}

// updateClockStatus compares the clocks of the live stores and publishes the result.
func (w *worker) updateClockStatus() {
	s, others := w.store, map[ident.StoreID]int64{}
	for _, n := range w.liveness.peers {
		if ahead, ok := n.clock.ahead(); ok && w.isLive(n.store) {
			others[n.store] = ahead
		}
	}
	own := int64(s.config.Raft.Clock()) - int64(s.config.Raft.Elapsed())
	if next := compareClocks(own, others, s.config.MaxClockSkew.Milliseconds()); next != nil {
		s.clocks.Store(next)
	}
}

// maxShardTime bounds how far a leader on this store may advance its shard's replicated time, by which records
// expire. Without the bound, a clock that runs ahead would expire records early.
func (s *Store) maxShardTime() uint64 {
	t := s.clocks.Load()
	if t == nil {
		return math.MaxUint64
	}
	return uint64(max(0, t.median+int64(s.config.Raft.Elapsed())+s.config.MaxClockSkew.Milliseconds()))
}

// skewed reports whether this store's clock is too far from the others'.
func (s *Store) skewed() bool {
	t := s.clocks.Load()
	return t != nil && t.skewed
}

// skew returns how far this store's clock is ahead of the median clock of the live stores, in seconds.
func (s *Store) skew() float64 {
	t := s.clocks.Load()
	if t == nil {
		return 0
	}
	return float64(t.own-t.median) / 1000
}
