package pubsub

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// interest stands for all channels and patterns of one namespace, or for one group of its shard channels. It is a hash
// that routers exchange (relaypb.Interests), so its computation must not change. A collision only sends needless
// messages.
type interest = uint64

// groupMask selects the bits of an interest that number the group of shard channels.
const groupMask = 1<<16 - 1

func interestOf(kind Kind, full []byte) interest {
	prefix, name := cutNamespace(full)
	namespace := murmur3.Sum64(prefix) &^ groupMask
	if kind != ShardChannel {
		return namespace
	}
	return namespace + 1 + murmur3.Sum64(name)%shardGroups
}

// union merges two sorted sets into a new one.
func union(a, b []interest) []interest {
	all := make([]interest, 0, len(a)+len(b))
	for _, x := range b {
		i, found := slices.BinarySearch(a, x)
		all = append(all, a[:i]...)
		a = a[i:]
		if !found {
			all = append(all, x)
		}
	}
	return append(all, a...)
}

// interests says where this router has subscribers, and keeps the copies of that set on other routers complete.
//
// A publisher should send only to routers with subscribers. But a message that is published after SUBSCRIBE was
// confirmed must arrive, and SUBSCRIBE cannot wait forever for a router that is dead, paused or cut off. Leases give
// both:
//
//  1. A router without a [lease] sends everything, and asks for a lease in the same request. The response has the
//     whole set, unless the router's copy is current.
//  2. A subscription with a new interest is announced to the holders of leases. It is confirmed once each of them has
//     answered, or its lease has ended. A later lease has the interest in its set.
//  3. An interest without subscriptions is dropped after lingerTime. That needs no message, because a copy that is too
//     large is safe, and the next lease replaces it.
//
// Invariant: while a lease lasts, its holder's copy has the interest of every confirmed subscription.
//
// No failure needs a further rule. A restarted router has a new ID, so it neither holds nor has granted a lease.
// Routers that do not publish hold no leases, and get no announcements.
type interests struct {
	mu      sync.Mutex // taken after Hub.mu, and before peer.mu
	version uint64
	sorted  []interest // the keys of uses; replaced and never changed, because responses share it
	uses    map[interest]*interestUse
	leases  map[*peer]time.Time // when each granted lease ends
	sweptAt time.Time

	firstAt atomic.Pointer[time.Time] // when the first subscription began; read without the lock
}

type interestUse struct {
	subscriptions int // includes those that wait for the announcement
	releasedAt    time.Time
	announced     chan struct{} // closed once the invariant holds for this interest
}

// announcement is the message about new interests to the holder of one lease.
type announcement struct {
	part      part
	sent      bool
	deadline  time.Time // for the answer
	leaseEnds time.Time
}

// acquire adds the interests of new subscriptions, and returns when no router omits this one for them. Each name must
// be released.
func (s *interests) acquire(kind Kind, names [][]byte) {
	announced := make(chan struct{})
	awaited := map[chan struct{}]bool{}
	var added []interest
	s.mu.Lock()
	if s.firstAt.Load() == nil {
		s.firstAt.Store(new(time.Now()))
	}
	s.sweep()
	for _, name := range names {
		x := interestOf(kind, name)
		if s.uses[x] == nil {
			s.uses[x] = &interestUse{announced: announced}
			added = append(added, x)
		}
		s.uses[x].subscriptions++
		awaited[s.uses[x].announced] = true
	}
	announcements := s.announce(added)
	s.mu.Unlock()

	for _, a := range announcements {
		a.await()
	}
	close(announced)
	for other := range awaited {
		<-other
	}
}

// announce adds interests to the set, and sends them to the holders of leases. The caller holds s.mu.
func (s *interests) announce(added []interest) (all []announcement) {
	if len(added) == 0 {
		return nil
	}
	slices.Sort(added)
	s.sorted = union(s.sorted, added)
	s.version++
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_ANNOUNCE, Interests: &relaypb.Interests{Version: s.version, Hashes: added}}
	now := time.Now()
	for p, ends := range s.leases {
		if now.Before(ends) {
			part, sent := p.enqueue(op)
			all = append(all, announcement{part: part, sent: sent, deadline: now.Add(min(p.mesh.config.MaxWait, leaseTime)), leaseEnds: ends})
		}
	}
	return all
}

// await returns once the holder has answered, or its lease has ended.
func (a announcement) await() {
	if a.sent && a.part.wait(a.deadline).GetCount() > 0 {
		return
	}
	<-time.After(time.Until(a.leaseEnds))
}

func (s *interests) release(kind Kind, name []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use := s.uses[interestOf(kind, name)]
	use.subscriptions--
	use.releasedAt = time.Now()
}

// subscribedFor returns the time since the first subscription, rounded up to a microsecond, or zero if there was none.
func (s *interests) subscribedFor() time.Duration {
	if at := s.firstAt.Load(); at != nil {
		return time.Since(*at) + time.Microsecond
	}
	return 0
}

// grant returns a lease for a router that has the given version of the set, or nil if the set is too large.
func (s *interests) grant(p *peer, version uint64) *relaypb.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep()
	if len(s.sorted) > maxInterests {
		return nil
	}
	s.leases[p] = time.Now().Add(leaseTime + leaseMargin)
	granted := &relaypb.Lease{DurationUs: leaseTime.Microseconds(), Interests: &relaypb.Interests{Version: s.version}}
	if version != s.version {
		granted.Interests.Hashes = s.sorted
	}
	return granted
}

// sweep drops the leases that have ended, and the interests that have lingered for long enough. It runs a few times in
// each lingerTime. The caller holds s.mu.
func (s *interests) sweep() {
	now := time.Now()
	if now.Sub(s.sweptAt) < lingerTime/4 {
		return
	}
	s.sweptAt = now
	maps.DeleteFunc(s.leases, func(_ *peer, ends time.Time) bool { return now.After(ends) })
	maps.DeleteFunc(s.uses, func(_ interest, use *interestUse) bool {
		return use.subscriptions == 0 && now.Sub(use.releasedAt) >= lingerTime
	})
	if len(s.uses) < len(s.sorted) {
		s.sorted = slices.Sorted(maps.Keys(s.uses))
		s.version++
	}
}
