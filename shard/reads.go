package shard

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Read requests a linearizable read. Like an fsm.Proposal, it has one owner at a time.
type Read struct {
	// Done is called if the read fails. Otherwise the read appears in Outbox.Reads, once the replica has applied all
	// writes that were acknowledged before the read was submitted.
	Done  func(*Read)
	Owner any

	// Term is the leader's term at the time when the read appeared in Outbox.Reads (R12b).
	Term uint64
	View engine.View
	// Lease, if not nil, must still hold after the value has been read. Otherwise the read is submitted again with
	// the field Lapsed set, and then waits for a quorum in a read round.
	Lease   *Lease
	Lapsed  bool
	Failure *kvpb.ErrorDetail
}

func (r *Read) fail(f *kvpb.ErrorDetail) {
	r.Failure = f
	r.Done(r)
}

// reads holds a replica's linearizable reads (Raft thesis, section 6.4). A read is queued until a read round starts.
// It is then in flight until a quorum confirms the round. Finally it waits until the confirmed index is applied.
//
// One round is in flight at a time. Reads that arrive meanwhile never join that round, because the round may have
// taken its commit index before they began.
type reads struct {
	queued   []*Read
	inFlight round
	waiting  []round
	next     uint64
	timeout  int // ticks until a round is retried
}

type round struct {
	number uint64 // identifies the read round; 0 means no round
	reads  []*Read
	sent   Instant // the time just before the round was sent; 0 without leases
	index  uint64
	age    int // the ticks since the round began
}

func newReads(first uint64, timeout int) reads { return reads{next: first, timeout: timeout} }

func (q *reads) wantRound(leading uint64, renew bool) bool {
	return leading != 0 && q.inFlight.number == 0 && (len(q.queued) > 0 || renew)
}

// tick gives up the read round in flight after a timeout, because Raft may have lost it. The round's reads join the
// next round.
func (q *reads) tick() {
	if q.inFlight.number == 0 {
		return
	}
	q.inFlight.age++
	if q.inFlight.age >= q.timeout {
		q.queued = append(q.inFlight.reads, q.queued...)
		q.inFlight = round{}
	}
}

// startRound starts a read round for all queued reads.
//
// etcd-raft 3.6 tells rounds apart by their context alone. So every round, even a retry, gets a context that no
// replica ever uses again. The context consists of the replica ID and a counter whose upper bits are the boot number
// (R12).
func (r *Replica) startRound() {
	if !r.wantRound() {
		return
	}
	q := &r.reads
	q.inFlight = round{number: q.next, reads: q.queued, sent: r.lease.sending()}
	q.queued = nil
	q.next++
	r.receivers.begin(r.twoFollowers(), r.config.Quickest)
	r.node.ReadIndex(r.readContext(q.inFlight.number))
}

// wantRound reports whether a round may start. The leader must have committed an entry of its
// term, or its commit index may miss acknowledged writes. etcd-raft checks that too, except in
// a group of one (P-17).
func (r *Replica) wantRound() bool {
	return r.reads.wantRound(r.leaderTerm, r.lease.renew) && r.hasCommittedInTerm()
}

func (r *Replica) hasCommittedInTerm() bool {
	if r.committedInTerm != r.leaderTerm {
		basic := r.node.BasicStatus()
		if term, err := r.log.Term(basic.Commit); err == nil && term == r.leaderTerm && basic.Term == r.leaderTerm {
			r.committedInTerm = r.leaderTerm
		}
	}
	return r.committedInTerm == r.leaderTerm
}

func (r *Replica) readContext(number uint64) []byte {
	context := binary.LittleEndian.AppendUint64(make([]byte, 0, 16), uint64(r.id))
	return binary.LittleEndian.AppendUint64(context, number)
}

// isInFlight reports whether a ReadIndex context belongs to the read round in flight.
func (q *reads) isInFlight(context []byte) bool {
	return len(context) == 16 && binary.LittleEndian.Uint64(context[8:]) == q.inFlight.number
}

// confirm records that a quorum confirmed the leadership after the round began.
func (q *reads) confirm(rs *raft.ReadState) {
	if !q.isInFlight(rs.RequestCtx) {
		return // the round timed out
	}
	q.inFlight.index = rs.Index
	q.waiting = append(q.waiting, q.inFlight)
	q.inFlight = round{}
}

// releasable reports whether any waiting read can be served.
func (q *reads) releasable(applied uint64) bool {
	return slices.ContainsFunc(q.waiting, func(w round) bool { return w.index <= applied })
}

// releaseReads hands out the reads whose index the state machine has reached.
func (r *Replica) releaseReads(out *Outbox) {
	q, applied := &r.reads, r.applied
	kept := q.waiting[:0]
	for _, w := range q.waiting {
		if w.index <= applied {
			for _, read := range w.reads {
				read.Term = r.leaderTerm
			}
			out.Reads = append(out.Reads, w.reads...)
			r.lease.extend(w.sent)
		} else {
			kept = append(kept, w)
		}
	}
	clear(q.waiting[len(kept):])
	q.waiting = kept
}

// abandon refuses all reads. They can be retried elsewhere.
func (q *reads) abandon(why *kvpb.ErrorDetail) {
	for _, w := range append(q.waiting, q.inFlight, round{reads: q.queued}) {
		for _, r := range w.reads {
			r.fail(why)
		}
	}
	q.queued = nil
	q.inFlight = round{}
	q.waiting = nil
}
