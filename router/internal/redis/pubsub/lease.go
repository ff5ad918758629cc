package pubsub

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// lease is this router's copy of a peer's [interests], and the time until which it may rely on it. peer.mu guards the
// fields.
//
// Announcements arrive in the peer's requests, and whole sets in its responses, so either can overtake the other.
// Versions put them in order.
type lease struct {
	sorted    []interest
	version   uint64 // of the last whole set
	announced uint64 // the highest version of an announcement
	// overflowed is set once announcements have exceeded the bound, until a set arrives that includes them all.
	overflowed bool
	ends       time.Time
	wanted     bool // the next request asks for a lease
}

// needs is a range of interests. A router without one of them has no subscriber for an operation.
type needs struct{ first, last interest }

// needsOf returns false for an operation that every router must get.
func needsOf(op *relaypb.Op) (_ needs, ok bool) {
	if op.Kind == relaypb.Kind_KIND_UNSPECIFIED || listsAllNamespaces(op) {
		return needs{}, false
	}
	x := interestOf(op.Kind, op.Name)
	if lists := op.Verb == relaypb.Verb_VERB_LIST || op.Verb == relaypb.Verb_VERB_LIST_MATCHING; lists && op.Kind == ShardChannel {
		return needs{x&^groupMask + 1, x | groupMask}, true
	}
	return needs{x, x}, true
}

// excludes reports whether the peer is certain to have no confirmed subscription in the range.
func (l *lease) excludes(n needs, now time.Time) bool {
	if l.overflowed || !now.Before(l.ends) {
		return false
	}
	i, _ := slices.BinarySearch(l.sorted, n.first)
	return i == len(l.sorted) || l.sorted[i] > n.last
}

// enqueueIfInterested queues an operation on channels, unless the lease says that the peer does not need it. It renews
// a lease that is about to end.
func (p *peer) enqueueIfInterested(op *relaypb.Op, n needs, now time.Time) (_ part, awaited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.lease.wanted && p.lease.ends.Sub(now) < renewAhead {
		p.lease.wanted = true
		signal(p.ready)
	}
	if p.lease.excludes(n, now) {
		return part{}, false
	}
	return p.enqueueLocked(op)
}

func (p *peer) leaseRequest() (wanted bool, version uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lease.wanted, p.lease.version
}

// acceptLease handles the answer to a request for a lease, which is nil if the peer has granted none. The lease counts
// from the sending of the request, so it ends here before it ends at the peer, however late the response is.
func (p *peer) acceptLease(granted *relaypb.Lease, sentAt time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &p.lease
	l.wanted = false
	if granted == nil {
		return
	}
	switch set := granted.Interests; {
	case set.GetVersion() == l.version:
	case set.GetVersion() < l.announced:
		l.version = set.GetVersion()
		l.add(set.GetHashes())
	default:
		l.version = set.GetVersion()
		l.sorted, l.overflowed = set.GetHashes(), false
	}
	l.ends = sentAt.Add(time.Duration(granted.DurationUs) * time.Microsecond)
	p.withdrawExcluded()
}

// withdrawExcluded replaces the queued operations that the lease excludes by empty ones. Later messages of their
// channels are omitted from now on. So a new subscriber would otherwise get the queued ones, and then find a gap. The
// caller holds p.mu, and the first batch has been answered.
func (p *peer) withdrawExcluded() {
	now := time.Now()
	for _, b := range p.queue[1:] {
		for i, op := range b.ops {
			if n, ok := needsOf(op); ok && p.lease.excludes(n, now) {
				b.ops[i] = &relaypb.Op{}
			}
		}
	}
}

func (p *peer) acceptAnnouncement(added *relaypb.Interests) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := &p.lease; added.GetVersion() > l.version {
		l.announced = max(l.announced, added.GetVersion())
		l.add(added.GetHashes())
	}
}

func (l *lease) add(more []interest) {
	l.sorted = union(l.sorted, more)
	if len(l.sorted) > maxInterests {
		l.sorted, l.overflowed = nil, true
	}
}
