package store

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/request"
)

// readTime holds the times by which a read decides expiry (R34): the shard's applied time
// before the read, and the leader's clock when the read was confirmed.
type readTime struct{ shard, leader uint64 }

// undecided reports whether a record has expired by the leader's clock but not by the shard's replicated time. A read
// must not report such a record as absent until the leader's time has been committed to the log.
func (at readTime) undecided(r *keys.Record) bool {
	return r.Expired(at.leader) && !r.Expired(at.shard)
}

// readTime returns the times by which a read decides expiry. A retried read keeps the leader time of its earlier
// attempt. The shard's time has reached that value by now, so the read need not wait again.
func (h *replicaHandle) readTime(before readTime) readTime {
	at := readTime{shard: h.time.Load(), leader: before.leader}
	if at.leader == 0 {
		at.leader = max(at.shard, h.raft.Now())
	}
	return at
}

// publishApplied makes the applied position and time visible to other goroutines.
func (h *replicaHandle) publishApplied(s fsm.State, nextDue uint64) {
	h.appliedIndex.Store(s.Applied.Index)
	h.time.Store(s.Time)
	h.version.Store(s.Version())
	h.nextDue.Store(nextDue)
	h.level.raise(s.Level)
}

// expiryPending is the placeholder result of a read that met a record which has expired by the leader's clock, but
// not yet by the shard's time.
var expiryPending = &kvpb.Response{}

// noteExpiry must be called for each record that a read meets. If the record is a hash with expired fields, the
// read's result is dropped, and the read starts over once those fields are removed (C29). A read of a backup's
// snapshot returns such fields with their expiry times instead.
func (r *Request) noteExpiry(key []byte, record *keys.Record, at readTime) {
	r.sawExpired = r.sawExpired || record.Expired(at.shard)
	if !record.HasExpiredFields(at.leader) || r.pin != nil {
		return
	}
	if r.reaps == nil {
		r.reaps = &command.Command{Kind: command.Batch}
	}
	if len(r.reaps.Writes) < fsm.MaxReap {
		r.reaps.Writes = append(r.reaps.Writes, fsm.Reap(key, record.Version))
	}
}

// awaitExpiry retries the read once the shard's replicated time has caught up with the leader's clock at the time of
// the read.
func (r *Request) awaitExpiry() { r.store.workerOf(r.shard()).inbox.post(&expiryAwaited{r}) }

// expiryAwaited carries a read that met a record which has expired by the leader's clock, but not yet by the shard's
// time.
type expiryAwaited struct{ request *Request }

// handle proposes an entry that advances the shard's time, and removes the expired hash fields that the read has met.
func (e *expiryAwaited) handle(w *worker) {
	r := e.request
	h := w.replicas[r.shard()]
	if h == nil || h != r.replica {
		r.refuse(w.store.noReplica(r.shard()))
		return
	}
	if !h.raft.Leads() && request.Stale(r.Call) != nil {
		r.refuse(refused(kvpb.Reason_REASON_TOO_STALE, h.shard, "a hash has expired fields, so only the leader can serve the read"))
		return
	}
	r.proposal = &fsm.Proposal{Command: command.Command{Kind: command.Tick}, Done: expiryProposalDone, Owner: r}
	if r.reaps != nil {
		r.proposal.Command, r.reaps = *r.reaps, nil
	}
	h.raft.Propose(r.proposal)
	w.touch(h)
}

func (e *expiryAwaited) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }

func expiryProposalDone(p *fsm.Proposal) {
	r := p.Owner.(*Request)
	if d := p.Failure; d != nil {
		// The read is safe to retry whether or not the proposed entry commits, because a read has no effect.
		r.refuse(retryAtLeader(r.shard(), d))
		return
	}
	r.store.workerOf(r.shard()).inbox.post(&expiryCommitted{r})
}

// retryAtLeader returns a NOT_LEADER refusal, which makes the router retry. It is used when an entry that the store
// has proposed on behalf of a request fails.
func retryAtLeader(shard ident.ShardID, failure *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	d := refused(kvpb.Reason_REASON_NOT_LEADER, shard, "%s", failure.Message)
	d.Store = failure.Store
	d.Term = failure.Term
	d.Leader = failure.Leader
	return d
}

// expiryCommitted resumes a read once the entry that advances the shard's time has been applied. The read needs no
// lease and no ReadIndex, because that entry was proposed after the read began.
type expiryCommitted struct{ request *Request }

func (e *expiryCommitted) handle(w *worker) {
	if h := w.replicas[e.request.shard()]; h == nil || h != e.request.replica {
		e.request.refuse(w.store.noReplica(e.request.shard()))
		return
	}
	e.request.read.Lease = nil
	w.confirm(&e.request.read)
}

func (e *expiryCommitted) abandon() {
	e.request.refuse(e.request.store.shuttingDown(e.request.shard()))
}

// read passes a read to its replica. If the read allows stale data, any replica whose state is recent enough serves
// it. Otherwise the leader serves it as a linearizable read.
func (w *worker) read(h *replicaHandle, r *Request) {
	stale := request.Stale(r.Call)
	if stale == nil {
		w.readAtLeader(h, r)
		return
	}
	at := h.time.Load()
	switch age := w.age(at); {
	case age <= uint64(stale.MaxAgeMs) && !h.locks.Loaded():
		w.applier.jobs.post(job{task: loadLocks{r}})
	case age <= uint64(stale.MaxAgeMs):
		r.at = readTime{shard: at, leader: at}
		w.confirm(&r.read)
	case h.raft.Leads():
		h.raft.Read(&r.read)
	default:
		r.refuse(refused(kvpb.Reason_REASON_TOO_STALE, h.shard,
			"the state of store %v is %d ms old as far as it knows, and the read allows %d", w.store.config.Store, age, stale.MaxAgeMs))
	}
}

// age returns the milliseconds by which a shard's time is behind this store's clock.
func (w *worker) age(at uint64) uint64 {
	now := w.store.config.Raft.Clock()
	return now - min(now, at)
}
