package shard

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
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
	// Switch turns leases on and off while the replica runs. Without one, they are on.
	Switch *LeaseSwitch
}

func (c *LeaseConfig) length(electionTicks int) Instant {
	return Instant(electionTicks-1) * Instant(c.Tick) / driftParts * (driftParts - 1)
}

// LeaseSwitch is shared by the replicas of a store, and safe for concurrent use. Its zero value is off.
type LeaseSwitch struct {
	honoured, used atomic.Bool
}

// Set says whether voters assume that their leader has a lease (honoured), and whether leaders serve reads under
// leases (used). After a call with used == false, no lease on this store holds (R80).
func (s *LeaseSwitch) Set(honoured, used bool) {
	s.honoured.Store(honoured)
	s.used.Store(used)
}

// Get returns the values of the last Set.
func (s *LeaseSwitch) Get() (honoured, used bool) { return s.honoured.Load(), s.used.Load() }

// Lease is a leader's right to serve reads locally. Each term has its own.
type Lease struct {
	// Written by the worker, loaded by readers.
	until atomic.Int64
	mode  *LeaseSwitch
}

// InUse reports whether the lease can hold at all, which saves reading the clock. The lease may be nil.
func (l *Lease) InUse() bool { return l != nil && (l.mode == nil || l.mode.used.Load()) }

// Holds reports whether no other leader can have been elected before now. Read the value
// first, then the clock, then call Holds: the process may pause in between.
func (l *Lease) Holds(now Instant) bool { return l.InUse() && now < Instant(l.until.Load()) }

// leasing is a replica's lease state.
type leasing struct {
	now    func() Instant
	length Instant
	mode   *LeaseSwitch
	// current is this term's lease; nil on a follower and once a transfer has started.
	current *Lease
	// renew asks for a read round that extends the lease, even if no read is waiting.
	renew bool
	// announceTicks is for how many more ticks the leader announces its lease to followers. Each read round that can
	// extend the lease resets it to lengthTicks, which is longer than a lease.
	announceTicks, lengthTicks int
}

func newLeasing(c LeaseConfig, electionTicks int) leasing {
	return leasing{now: c.Now, length: c.length(electionTicks), mode: c.Switch, lengthTicks: electionTicks + 1}
}

// honoured reports whether the replica must assume a lease that its leader has not announced.
func (l *leasing) honoured() bool { return l.now != nil && (l.mode == nil || l.mode.honoured.Load()) }

// begin creates the lease of a new term. The first confirmed round makes it valid.
func (l *leasing) begin() {
	l.end()
	if l.now != nil {
		l.current = &Lease{mode: l.mode}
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

// sending is called just before a read round is sent. It returns the current time, from which the round extends
// the lease, or 0 if no lease is in use.
func (l *leasing) sending() Instant {
	l.renew = false
	if !l.current.InUse() {
		return 0
	}
	l.announceTicks = l.lengthTicks
	return l.now()
}

func (l *leasing) tick() { l.announceTicks = max(l.announceTicks-1, 0) }

// announce flags a message to tell the follower that a lease may depend on it. The follower then honours the lease
// even if leases are switched off on its store, as can happen after a restore of etcd (R81). Appends carry the flag
// too, because a voter that is added during a lease may see no read round.
func (l *leasing) announce(m *raftpb.Message) {
	if l.announceTicks > 0 && isFromLeader(m) {
		m.Vote |= hintLease
	}
}

// extend renews the lease. A quorum must have confirmed a round of this term, and its commit
// index, which covers an entry of this term, must be applied.
func (l *leasing) extend(sent Instant) {
	if l.current != nil && sent != 0 {
		l.current.until.Store(max(l.current.until.Load(), int64(sent+l.length)))
		l.renew = false
	}
}

// readUnderLease releases the queued reads if the lease holds. The applied state then has every acknowledged write,
// because each was acknowledged either by this leader or before its term. The reader checks the lease again after it
// has read the value.
//
// Only reads trigger a renewal; an idle lease expires.
func (r *Replica) readUnderLease(out *Outbox) {
	l, q := &r.lease, &r.reads
	if len(q.queued) == 0 || !l.current.InUse() {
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
