package shard

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Read is a request for a linearizable read. It is passed between goroutines, but only one of them may use it at a
// time.
type Read struct {
	// Done is called if the read fails. Otherwise the read appears in Outbox.Reads, once the replica has applied all
	// writes that were acknowledged before the read was submitted.
	Done  func(*Read)
	Owner any

	// Term is the Raft term in which the leader allowed this read to be served (R12b).
	Term uint64
	View engine.View
	// Lease, if not nil, is the read lease under which this read is served. The store must check the lease again
	// after reading the value. If the lease has expired by then, the store sets Lapsed and resubmits the read. The
	// second try uses a read round instead of the lease.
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

func newReads(timeout int) reads { return reads{next: 1, timeout: timeout} }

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
// Each round has an ID, which Raft calls the context of the ReadIndex request. Raft reports a confirmed round by
// this ID, so a retry needs a new one. The ID does not leave the replica: heartbeats carry a [readCounter] (R12).
func (r *Replica) startRound() {
	if !r.wantRound() {
		return
	}
	q := &r.reads
	q.inFlight = round{number: q.next, reads: q.queued, sent: r.lease.sending()}
	q.queued = nil
	q.next++
	r.receivers.begin(r.twoFollowers(), r.config.Quickest)
	r.node.ReadIndex(binary.LittleEndian.AppendUint64(nil, q.inFlight.number))
}

// wantRound reports whether a read round should start. A new leader waits until it has committed an entry of its own
// term. Before that, a read could miss writes that the previous leader has acknowledged. etcd-raft does not enforce
// this wait in a group with a single voter (P-17).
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

// isInFlight reports whether "context" identifies the round now in flight.
func (q *reads) isInFlight(context []byte) bool {
	return binary.LittleEndian.Uint64(context) == q.inFlight.number
}

// confirm is called when a quorum has answered a read round. The round's reads then only wait until rs.Index is
// applied.
func (q *reads) confirm(rs *raft.ReadState) {
	if !q.isInFlight(rs.RequestCtx) {
		return // ignore a late confirmation of a read round that has timed out
	}
	q.inFlight.index = rs.Index
	q.waiting = append(q.waiting, q.inFlight)
	q.inFlight = round{}
}

// releasable reports whether any waiting read can be served.
func (q *reads) releasable(applied uint64) bool {
	return slices.ContainsFunc(q.waiting, func(w round) bool { return w.index <= applied })
}

// releaseReads moves confirmed reads to out.Reads, to be served. A read is moved once the replica has applied the log
// up to the commit index of its read round.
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
