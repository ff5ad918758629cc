package store

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// This file derives the agreed time, which leaders stamp on their entries, from the clocks of several stores (R85). It
// also finds the stores with skewed clocks, which should not lead (R34a).
//
// Each store sends its clock in its heartbeats. Worker 0 compares them, and publishes the result. All clocks are kept as
// offsets from this store's monotonic clock, Config.Raft.Elapsed, so a step of its own wall clock changes nothing else.

// clockStatus is the result of comparing the clocks of the live stores.
type clockStatus struct {
	own, median int64
	// agreed is the store's own clock while that is near the median, because delays do not distort it.
	agreed int64
	// disputed is set if two clocks differ, and nothing tells which is right. The lower one then counts.
	disputed bool
	// awaitedUntil is a tick while the own clock has jumped ahead and the others have not followed, and otherwise zero.
	// That clock may be wrong. But the machine may also have been suspended, which stops the monotonic clock, and so
	// outdates all samples. By that tick, each live store has sent a new one.
	awaitedUntil uint64
	// trusted is the last clock that was found right, or nil. It is not the agreed time, which can be nearer to a skewed
	// clock than to the median.
	trusted *int64
	// isolated is set if no other store is live. The agreed time then goes on from the last comparison.
	isolated bool
	// skewed is set if this store's clock is too far from the median.
	skewed bool
	// skewedStores lists the other stores whose clocks are too far from the median.
	skewedStores []ident.StoreID
	// unconfirmed is set if neither this store's clock nor a punctual heartbeat is near the median. Delays may then have
	// put the agreed time behind.
	unconfirmed bool
	lateLinks   []lateLink
}

// delayHidesClocks reports whether late heartbeats are the reason for a dispute.
func (t *clockStatus) delayHidesClocks() bool { return t.disputed && len(t.lateLinks) > 0 }

// lateLink is a link to another store whose clock looks behind, as far as the round trip of heartbeats explains.
type lateLink struct {
	store       ident.StoreID
	roundTripMs int64
}

// compareClocks judges this store's clock and at least one other. "last" is the previous result, or nil.
func compareClocks(own int64, others map[ident.StoreID]*clockSamples, last *clockStatus, maxSkew int64) *clockStatus {
	all := []int64{own}
	t := &clockStatus{own: own, agreed: own, lateLinks: findLateLinks(own, others, maxSkew)}
	var earlier []int64
	if last != nil && last.trusted != nil {
		t.trusted, earlier = last.trusted, []int64{*last.trusted}
	}
	for _, other := range others {
		all = append(all, other.reading(t.trusted))
		if other.hasTrusted && len(others) == 1 {
			earlier = append(earlier, other.trusted)
		}
	}
	t.median, t.disputed = medianClock(all, earlier, maxSkew)
	t.unconfirmed = distance(own, t.median) > maxSkew && !anyConfirms(others, t.median, maxSkew)
	if (t.unconfirmed && len(t.lateLinks) > 0) || (t.trusted == nil && own-t.median > maxSkew && mayAllBeLate(others)) {
		t.disputed = true
	}
	if t.disputed {
		t.agreed = t.median
		return t
	}
	for store, other := range others {
		if distance(other.reading(t.trusted), t.median) > maxSkew && !other.looksBehindByDelay(t.median, maxSkew) {
			t.skewedStores = append(t.skewedStores, store)
		}
	}
	slices.Sort(t.skewedStores)
	t.skewed = distance(own, t.median) > maxSkew
	t.trusted = new(own)
	if t.skewed {
		t.trusted = new(t.median)
		if last != nil && !last.disputed {
			t.agreed = last.agreed
		} else if len(earlier) > 0 {
			t.agreed = earlier[0]
		}
	}
	t.agreed = min(max(t.agreed, t.median-maxSkew), t.median+maxSkew)
	return t
}

func findLateLinks(own int64, others map[ident.StoreID]*clockSamples, maxSkew int64) (late []lateLink) {
	for store, other := range others {
		if other.looksBehindByDelay(own, maxSkew) {
			late = append(late, lateLink{store, other.best().roundTrip})
		}
	}
	slices.SortFunc(late, func(a, b lateLink) int { return cmp.Compare(a.store, b.store) })
	return late
}

func anyConfirms(others map[ident.StoreID]*clockSamples, clock, maxSkew int64) bool {
	for _, other := range others {
		if other.confirms(clock, maxSkew) {
			return true
		}
	}
	return false
}

// medianClock returns the middle clock, or the lower of two middle ones. If there are only two and they differ, it takes
// the one that is nearer to the times that their stores have trusted, this store's first. Those can contradict each other,
// because a monotonic clock stops while its machine is suspended.
func medianClock(all, earlier []int64, maxSkew int64) (median int64, disputed bool) {
	slices.Sort(all)
	nearest := func(to int64) int64 {
		if distance(all[1], to) < distance(all[0], to) {
			return all[1]
		}
		return all[0]
	}
	switch {
	case len(all) > 2, all[1]-all[0] <= maxSkew:
		return all[(len(all)-1)/2], false
	case len(earlier) == 0:
		return all[0], true
	case len(earlier) == 2 && distance(earlier[0], earlier[1]) > 2*maxSkew && nearest(earlier[0]) != nearest(earlier[1]):
		return all[0], true
	}
	return nearest(earlier[0]), false
}

// enoughSamples is the number of readings after which a clock that looks behind is believed to be.
const enoughSamples = 3

// mayAllBeLate reports whether each store has sent so few messages that delays alone could make its clock look behind.
func mayAllBeLate(others map[ident.StoreID]*clockSamples) bool {
	for _, other := range others {
		if other.n >= enoughSamples {
			return false
		}
	}
	return true
}

func distance(a, b int64) int64 { return max(a-b, b-a) }

// updateClockStatus compares the clocks of the live stores and publishes the result.
func (w *worker) updateClockStatus() {
	s, others := w.store, map[ident.StoreID]*clockSamples{}
	for _, n := range w.liveness.peers {
		if n.clock.n > 0 && w.isLive(n.store) {
			others[n.store] = &n.clock
		}
	}
	switch last := s.clocks.Load(); {
	case len(others) > 0:
		t := compareClocks(s.ownClock(), others, last, s.config.MaxClockSkew.Milliseconds())
		switch {
		case last == nil, !t.skewed && !t.disputed:
		case s.hasJumped(last, t.own):
			t.awaitedUntil = w.ticks + uint64(s.config.Raft.ElectionTicks) + heartbeatEvery
		case w.ticks < last.awaitedUntil:
			t.awaitedUntil = last.awaitedUntil
		}
		s.clocks.Store(t)
	case last != nil && !last.isolated:
		s.clocks.Store(&clockStatus{
			own: last.own, median: last.own, agreed: last.agreed, trusted: last.trusted, isolated: true,
			disputed: last.disputed, unconfirmed: last.unconfirmed, awaitedUntil: last.awaitedUntil,
		})
	}
}

func (s *Store) hasJumped(since *clockStatus, own int64) bool {
	return own-since.own > s.config.MaxClockSkew.Milliseconds()
}

// carriesClock reports whether a Raft message is sent with the store's clock. A store can win an election before it has
// compared any heartbeats, and then needs a second clock at once.
func carriesClock(m *raftmsg.Message) bool { return m.Type == raftpb.MsgVoteResp }

// noteVotersClock makes the store's first comparison, unless it has made one. One sample is too little to call a clock
// skewed.
func (s *Store) noteVotersClock(m *transport.Envelope) {
	if s.clocks.Load() != nil {
		return
	}
	maxSkew, voter := s.config.MaxClockSkew.Milliseconds(), &clockSamples{}
	voter.note(m, s.config.Raft.Elapsed(), 0, maxSkew)
	t := compareClocks(s.ownClock(), map[ident.StoreID]*clockSamples{m.From.Store(): voter}, nil, maxSkew)
	s.clocks.CompareAndSwap(nil, &clockStatus{own: t.own, median: t.own, agreed: t.agreed, trusted: t.trusted, disputed: t.disputed, unconfirmed: t.unconfirmed})
}

func (s *Store) ownClock() int64 {
	return int64(s.config.Raft.Clock()) - int64(s.config.Raft.Elapsed())
}

// agreedTime implements shard.Config.AgreedTime.
func (s *Store) agreedTime(soleVoter bool) uint64 {
	switch t := s.clocks.Load(); {
	case soleVoter && (t == nil || t.isolated):
		return s.config.Raft.Clock()
	case t == nil:
		return 0
	default:
		return uint64(max(1, t.agreed+int64(s.config.Raft.Elapsed())))
	}
}

// clocksToSend returns the values of Envelope.Clock and Envelope.AgreedTime.
func (s *Store) clocksToSend() (clock, agreed uint64) {
	if t := s.clocks.Load(); t != nil && t.trusted != nil {
		agreed = uint64(max(1, *t.trusted+int64(s.config.Raft.Elapsed())))
	}
	return s.config.Raft.Clock(), agreed
}

// timeIsDisputed reports whether agreedTime may be behind: it is the lower of two clocks of which either may be
// right, it rests on heartbeats that may be late, or it may lack the time for which the machine was suspended.
func (s *Store) timeIsDisputed(soleVoter bool) bool {
	t := s.clocks.Load()
	if t == nil || (soleVoter && t.isolated) {
		return false
	}
	return t.disputed || t.unconfirmed || s.mayHaveBeenSuspended()
}

// mayHaveBeenSuspended reports whether the wall clock has jumped ahead, and the other stores have not had the time to
// confirm or contradict that.
func (s *Store) mayHaveBeenSuspended() bool {
	t := s.clocks.Load()
	return t != nil && (t.awaitedUntil != 0 || s.hasJumped(t, s.ownClock()))
}

func (s *Store) skewed() bool {
	t := s.clocks.Load()
	return t != nil && t.skewed
}

// skew returns how far this store's clock is ahead of the median clock of the live stores, in seconds.
func (s *Store) skew() float64 {
	t := s.clocks.Load()
	if t == nil || t.delayHidesClocks() {
		return 0
	}
	return float64(t.own-t.median) / 1000
}
