package shard

import (
	"sync/atomic"
	"time"
)

// A leader with a lease serves reads without a quorum round (R16, R17).
//
// A follower that confirms a read round heard its leader after the round was sent, and grants
// no vote for an election timeout. The lease therefore starts when the round is sent, not when
// it is confirmed. It lasts an election timeout, minus one tick (the first may come at once),
// minus the allowed clock drift.
//
// etcd-raft's own lease is unsafe: its leader checks the quorum once per election timeout, so
// it can outlast its quorum by up to two (P-12).

// Instant is a reading of one store's clock, in ns. It means nothing to others.
type Instant int64

// LeaseConfig says how a leader's time is measured.
type LeaseConfig struct {
	// Now reads a monotonic clock that also advances during suspend. Nil disables leases.
	Now func() Instant
	// Tick is the least time between two ticks of any replica of the group, by
	// its own store's clock.
	Tick time.Duration
}

func (c *LeaseConfig) length(electionTicks int) Instant {
	return Instant(electionTicks-1) * Instant(c.Tick) / driftParts * (driftParts - 1)
}

// Lease is a leader's right to serve reads locally. Each term has its own.
type Lease struct {
	// Written by the worker, loaded by readers.
	until atomic.Int64
}

// Holds reports whether no other leader can have been elected before now. Read the value
// first, then the clock, then call Holds: the process may pause in between.
func (l *Lease) Holds(now Instant) bool { return now < Instant(l.until.Load()) }

// leasing is a replica's lease state.
type leasing struct {
	now    func() Instant
	length Instant
	// current is this term's lease; nil on a follower and once a transfer has started.
	current *Lease
	// renew asks for a round though no read waits for it.
	renew bool
}

func newLeasing(c LeaseConfig, electionTicks int) leasing {
	return leasing{now: c.Now, length: c.length(electionTicks)}
}

func (l *leasing) on() bool { return l.now != nil }

// begin creates the lease of a new term. The first confirmed round makes it valid.
func (l *leasing) begin() {
	l.end()
	if l.on() {
		l.current = &Lease{}
	}
}

// end revokes the lease for the rest of the term. Call it before sending a vote or a
// MsgTimeoutNow.
func (l *leasing) end() {
	if l.current != nil {
		l.current.until.Store(0)
	}
	l.current, l.renew = nil, false
}

// sending returns a time no later than that at which the round is sent.
func (l *leasing) sending() Instant {
	if l.current == nil {
		return 0
	}
	l.renew = false
	return l.now()
}

// extend renews the lease. A quorum must have confirmed a round of this term, and its commit
// index, which covers an entry of this term, must be applied.
func (l *leasing) extend(sent Instant) {
	if l.current != nil && sent != 0 {
		l.current.until.Store(max(l.current.until.Load(), int64(sent+l.length)))
		l.renew = false
	}
}

// readUnderLease releases the queued reads if the lease holds. The state has every
// acknowledged write, since each was acknowledged here or before this term. The reader checks
// the lease again.
//
// Only reads trigger a renewal; an idle lease expires.
func (r *Replica) readUnderLease(out *Outbox) {
	l, q := &r.lease, &r.reads
	if l.current == nil || len(q.queued) == 0 {
		return
	}
	now := l.now()
	if !l.current.Holds(now) {
		return
	}
	l.renew = !l.current.Holds(now + l.length/2)
	rest := q.queued[:0]
	for _, read := range q.queued {
		if read.Lapsed {
			rest = append(rest, read)
			continue
		}
		read.Lease, read.Term = l.current, r.leaderTerm
		out.Reads = append(out.Reads, read)
	}
	clear(q.queued[len(rest):])
	q.queued = rest
}
