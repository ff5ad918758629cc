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

// Instant is a reading of one store's clock, in ns. Readings of different stores cannot be compared.
type Instant int64

// LeaseConfig says how a leader's time is measured.
type LeaseConfig struct {
	// Now reads a monotonic clock that also advances during suspend. Nil disables leases.
	Now func() Instant
	// Tick is the least time between two ticks of any replica of the group, by
	// its own store's clock.
	Tick time.Duration
	// Switch turns leases on and off while the replica runs. If the field is nil, leases are on.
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
	// until is the Instant at which the lease expires. The worker writes it, and readers load it.
	until atomic.Int64
	mode  *LeaseSwitch
}

// InUse reports whether the lease exists and leases are switched on. If not, the caller can skip reading the clock.
// The receiver may be nil.
func (l *Lease) InUse() bool { return l != nil && (l.mode == nil || l.mode.used.Load()) }

// Holds reports whether the lease is valid at the given instant, so that no other leader can have been elected before
// then. A reader must first read the key's value, then read the clock, and then call Holds. The order matters because
// the process may pause between the steps.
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
	// announceTicks is the number of ticks for which the leader still announces its lease to followers. Each read
	// round that can extend the lease resets the count to the field lengthTicks, which is longer than a lease.
	announceTicks, lengthTicks int
}

func newLeasing(c LeaseConfig, electionTicks int) leasing {
	return leasing{now: c.Now, length: c.length(electionTicks), mode: c.Switch, lengthTicks: electionTicks + 1}
}

// honoured reports whether the replica must assume that its leader has a lease, even if the leader has announced
// none.
func (l *leasing) honoured() bool { return l.now != nil && (l.mode == nil || l.mode.honoured.Load()) }

// begin creates the lease of a new term. The lease becomes valid with the first confirmed read round.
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

// announce flags a message to tell the follower that the leader may have a lease. The follower then honours the lease
// even if leases are switched off on its store, as can happen after a restore of etcd (R81). Appends carry the flag
// as well as heartbeats, because a voter that is added during a lease may see no read round.
func (l *leasing) announce(m *raftpb.Message) {
	if l.announceTicks > 0 && isFromLeader(m) {
		m.Vote |= hintLease
	}
}

// extend renews the lease from the time at which a read round was sent. A quorum must have confirmed that round in
// this term. The round's commit index, which covers an entry of this term, must be applied.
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
