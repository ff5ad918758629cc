package shard

import (
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A leader with a lease serves reads without asking its followers (R16, R17).
//
// A lease is safe because a follower grants no vote for one election timeout after it has heard from its leader.
// Suppose that the leader sends a read round at time T, and a majority confirms it. That majority heard from the
// leader at T or later. So no other leader can be elected before T plus an election timeout.
//
// The lease ends a little before that time, to allow for two errors. Clocks may drift. And a follower counts whole
// ticks, so its timeout can be up to one tick too short.
//
// etcd-raft's own lease is not used, because it is unsafe. Its leader checks the quorum only once per election
// timeout, so it can go on leading for up to two timeouts after it has lost the quorum (P-12).

// Instant is a reading of one store's clock, in ns. Readings of different stores cannot be compared.
type Instant int64

// LeaseConfig configures read leases, including the clock that times them.
type LeaseConfig struct {
	// Now reads a monotonic clock that keeps running while the machine is suspended. Nil disables leases.
	Now func() Instant
	// Tick is the tick interval. No replica of the group may tick faster than this, as measured by its own store's
	// clock.
	Tick time.Duration
	// Switch turns leases on and off while the replica runs. If the field is nil, leases are on.
	Switch *LeaseSwitch
}

func (c *LeaseConfig) length(electionTicks int) Instant {
	return Instant(electionTicks-1) * Instant(c.Tick) / driftParts * (driftParts - 1)
}

// LeaseSwitch turns read leases on and off for all replicas of a store. It is safe for concurrent use. Its zero value
// is off.
type LeaseSwitch struct {
	honoured, used atomic.Bool
}

// Set configures read leases for the replicas on this store (R80):
//   - If "honoured" is true, followers always assume that their leader has a lease, and do not vote during it.
//   - If "used" is true, leaders serve reads under leases. If it is false, all their leases become invalid at once.
func (s *LeaseSwitch) Set(honoured, used bool) {
	s.honoured.Store(honoured)
	s.used.Store(used)
}

// Get returns whether voters assume that their leader has a read lease, and whether leaders serve reads under leases.
func (s *LeaseSwitch) Get() (honoured, used bool) { return s.honoured.Load(), s.used.Load() }

// Lease is a leader's temporary right to serve reads without asking its followers. A leader creates a new Lease for
// each Raft term.
type Lease struct {
	// until is the Instant at which the lease expires. It is atomic, because the worker sets it while other
	// goroutines serve reads.
	until atomic.Int64
	mode  *LeaseSwitch
}

// InUse reports whether the lease exists and leases are switched on. If not, the caller can skip reading the clock.
// The receiver may be nil.
func (l *Lease) InUse() bool { return l != nil && (l.mode == nil || l.mode.used.Load()) }

// Holds reports whether the lease is valid at the given instant. If so, no other leader can have been elected by
// then.
//
// The caller must read the key's value first, and only then read the clock and call Holds. In the opposite order, the
// process could pause after the check, and read the value when the lease has expired.
func (l *Lease) Holds(now Instant) bool { return l.InUse() && now < Instant(l.until.Load()) }

type leasing struct {
	now    func() Instant
	length Instant
	mode   *LeaseSwitch
	// current is this term's lease; nil on a follower and once a transfer has started.
	current *Lease
	// renew asks for a read round that extends the lease, even if no read is waiting.
	renew bool
	// A leader announces its read lease in its messages, so that followers do not vote during the lease.
	// announceTicks is how many more ticks it must keep announcing. Each attempt to renew the lease restarts this
	// countdown at lengthTicks, which is at least the lease's duration.
	announceTicks, lengthTicks int
}

func newLeasing(c LeaseConfig, electionTicks int) leasing {
	return leasing{now: c.Now, length: c.length(electionTicks), mode: c.Switch, lengthTicks: electionTicks + 1}
}

// A follower must not vote while its leader has a read lease. If honoured returns true, this replica always assumes
// that there is such a lease. If it returns false, the replica assumes a lease only when the leader has announced
// one.
func (l *leasing) honoured() bool { return l.now != nil && (l.mode == nil || l.mode.honoured.Load()) }

// begin creates the lease of a new term. The lease becomes valid with the first confirmed read round.
func (l *leasing) begin() {
	l.end()
	if l.now != nil {
		l.current = &Lease{mode: l.mode}
	}
}

// end revokes the read lease for the rest of the term. Call it before sending a vote or a MsgTimeoutNow, because
// either message can let another replica become leader.
func (l *leasing) end() {
	if l.current != nil {
		l.current.until.Store(0)
	}
	l.current, l.renew = nil, false
}

// A confirmed read round renews the lease, counting from when the round was sent. Call "sending" just before sending
// a round, to get that start time. It returns 0 if no lease is in use.
func (l *leasing) sending() Instant {
	l.renew = false
	if !l.current.InUse() {
		return 0
	}
	l.announceTicks = l.lengthTicks
	return l.now()
}

func (l *leasing) tick() { l.announceTicks = max(l.announceTicks-1, 0) }

// announce sets a flag in a heartbeat or append, to tell the follower that the leader may have a read lease. The
// follower then refuses to vote during the lease, even if leases are switched off on its own store. Stores can
// disagree on that setting after etcd was restored (R81).
//
// Flagging only heartbeats would not be enough. A voter that is added during a lease may receive appends before any
// heartbeat.
func (l *leasing) announce(m *raftmsg.Message) {
	if l.announceTicks > 0 && isFromLeader(m) {
		m.Vote |= hintLease
	}
}

// extend renews the lease after a read round. The lease's duration counts from when the round was sent. Call extend
// only if both conditions hold:
//   - A quorum has confirmed the round in this term.
//   - The replica has applied the log up to the round's commit index, which includes an entry of this term.
func (l *leasing) extend(sent Instant) {
	if l.current != nil && sent != 0 {
		l.current.until.Store(max(l.current.until.Load(), int64(sent+l.length)))
		l.renew = false
	}
}

// readUnderLease lets the queued reads skip the read round, if the lease is valid. It also requests a renewal if less
// than half of the lease's time is left. The store checks the lease again after it has read each value.
//
// The reads will see every acknowledged write. This leader applies its own writes before acknowledging them. It had
// applied the writes of earlier terms before the lease began.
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
