package store

import (
	"math"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// readTime holds the two times by which a read decides whether a key has expired (R34). "shard" is the shard's
// replicated time: the timestamp of the last log entry applied before the read. "leader" is the leader's clock when
// the read was allowed to proceed.
type readTime struct {
	shard, leader uint64
	// freezes is nil unless the shard had some at that time. freezeID is the read's own (X59).
	freezes  *command.Freezes
	freezeID uint64
	// thawedMs is set if both times are those of that freeze. The keys that it does not cover expire by thawedMs.
	thawedMs uint64
}

// check returns an error unless the read can tell now whether a record has expired.
func (at readTime) check(key []byte, r *keys.Record) error {
	if id, must := at.mustAwaitExpiry(key, r); must {
		return kvpb.Error(write.FrozenError(id, 0))
	}
	if at.undecided(r) {
		return errUndecided
	}
	return nil
}

// mustAwaitExpiry reports whether the read must not see the record until it, or one of its fields, has been removed.
// Either the freeze with the returned ID holds back that expiry, or the read's own frozen time would undo it.
func (at readTime) mustAwaitExpiry(key []byte, r *keys.Record) (freezeID uint64, must bool) {
	if at.freezes == nil {
		return 0, false
	}
	f := at.freezes.Of(key)
	switch {
	case f.ID != 0 && f.ID == at.freezeID:
		return 0, false
	case f.ID != 0 && r.ExpiresBetween(f.SinceMs, max(at.shard, at.leader, at.thawedMs)):
		return f.ID, true
	}
	return 0, at.thawedMs != 0 && r.ExpiresBetween(at.shard, at.thawedMs)
}

// of returns the times for one request, which are those of its own freeze if it has one.
func (at readTime) of(call *kvpb.Request) readTime {
	at.freezeID = call.FreezeId
	if at.freezes == nil || at.freezeID == 0 {
		return at
	}
	if ms := write.FrozenTime(call, *at.freezes); ms != 0 {
		at.thawedMs = at.leader
		at.shard, at.leader = ms, ms
		if call.GetScanPage() != nil { // A page would always meet some expired key. The job compares those that it uses.
			at.thawedMs = ms
		}
	}
	return at
}

// undecided reports whether a record has expired by the leader's clock, but not yet by the timestamp of the last
// applied log entry. A read must then wait until an entry with the leader's time commits. Otherwise the record could
// vanish, and reappear under a new leader with a slower clock.
func (at readTime) undecided(r *keys.Record) bool {
	return r.Expired(at.leader) && !r.Expired(at.shard)
}

// readTime returns the two times by which a read decides whether a key has expired.
//
// If a key's expiry lies between these times, the read waits for the log to catch up, and is retried. "before" holds
// the times of the previous try, or zero. A retry reuses before.leader, because the current clock would be ahead of
// the log again. If the clock has stepped back meanwhile, the log would never get there, so the lower time counts.
func (h *replicaHandle) readTime(before readTime) readTime {
	shard, now := h.time.Load(), h.raft.Now()
	if before.leader != 0 && before.thawedMs == 0 { // A frozen time lasts only as long as its freeze.
		return h.withFreezes(shard, min(before.leader, max(shard, now)))
	}
	return h.withFreezes(shard, max(shard, now))
}

// withFreezes must follow the load of the shard's time. Freezes are published before that time, so a read cannot have
// a time within a freeze and miss the freeze.
func (h *replicaHandle) withFreezes(shard, leader uint64) readTime {
	return readTime{shard: shard, leader: leader, freezes: h.freezes.Load()}
}

func (h *replicaHandle) appliedFreezes() command.Freezes {
	if freezes := h.freezes.Load(); freezes != nil {
		return *freezes
	}
	return ""
}

// publishApplied makes the applied position and time visible to other goroutines.
func (h *replicaHandle) publishApplied(s fsm.State, nextDue uint64) {
	h.majority.Store(uint32(s.MajoritySync))
	if s.Gates != h.appliedGates() {
		h.gates.Store(new(s.Gates))
	}
	switch {
	case s.Freezes == h.appliedFreezes():
	case s.Freezes == "":
		h.freezes.Store(nil)
	default:
		h.freezes.Store(new(s.Freezes))
	}
	h.appliedIndex.Store(s.Applied.Index)
	h.time.Store(s.Time)
	h.version.Store(s.Version())
	h.nextDue.Store(nextDue)
	h.level.raise(s.Level)
	if s.LastReset != h.lastReset() {
		h.reset.Store(new(s.LastReset))
	}
}

// expiryPending is a placeholder response for a read that must be retried. The read has found a record that has
// expired by the leader's clock. The expiry becomes final only when a log entry with that time is applied, so the
// read waits for such an entry.
var expiryPending = &kvpb.Response{}

// noteExpiry checks a record for expired data. A read must call it for each record that it finds.
//
// If the whole record has expired, noteExpiry sets r.sawExpired. If fields of a Redis hash have expired, noteExpiry
// adds their removal to the command r.reaps. The read starts over once that command is applied (C29). A backup's read
// removes no fields, but returns them with their expiry times.
func (r *Request) noteExpiry(key []byte, record *keys.Record, at readTime) {
	r.sawExpired = r.sawExpired || record.Expired(at.shard)
	if !record.HasExpiredFields(at.leader) || r.pin != nil {
		return
	}
	if _, must := at.mustAwaitExpiry(key, record); must {
		return
	}
	if r.reaps == nil {
		r.reaps = &command.Command{Kind: command.Batch}
	}
	if len(r.reaps.Writes) < fsm.MaxReap {
		r.reaps.Writes = append(r.reaps.Writes, fsm.Reap(key, record.Version))
	}
}

// awaitExpiry postpones a read that has found data which has just expired by the leader's clock. An expiry is final
// only once a log entry has a late enough timestamp. So the leader proposes an entry with its current time, and
// retries the read when that entry is applied.
func (r *Request) awaitExpiry() { r.store.workerOf(r.shard()).inbox.post(&expiryAwaited{r}) }

// expiryAwaited asks the worker to commit a log entry with the leader's current time, and then to retry a read.
type expiryAwaited struct{ request *Request }

// handle proposes an entry that advances the shard's replicated time to the leader's clock. The same entry removes
// any expired hash fields that the read has found.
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
	h.propose(r.proposal)
	w.touch(h)
}

func (e *expiryAwaited) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }

func expiryProposalDone(p *fsm.Proposal) {
	r := p.Owner.(*Request)
	if d := p.Failure; d != nil {
		// Tell the router to retry the read. That is safe whether or not the proposed entry commits, because a read
		// has no effect.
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

// expiryCommitted resumes a read that has waited until a key's expiry was committed to the log. The read needs no
// lease and no ReadIndex: the log entry was proposed after the read began, so its commit has confirmed the
// leadership.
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
	w.refreshFollowers(h, stale)
	at := h.time.Load()
	switch age := w.age(at); {
	case age <= uint64(stale.MaxAgeMs) && !h.locks.Loaded():
		w.applier.jobs.post(job{replica: h, task: loadLocks{r}})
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

// age returns how many milliseconds ago a shard had the given time. A time that is ahead does not advance, and so says
// nothing about the age of the state. Neither does an agreed time that has stood during a suspension.
func (w *worker) age(at uint64) uint64 {
	now := w.store.agreedTime(true)
	if w.store.leadOf(at, now) > 0 || w.store.mayHaveBeenSuspended() {
		return math.MaxUint32 + 1
	}
	return now - min(now, at)
}

// checkExpiries refuses a write whose key would expire early because the leader's time is in doubt (R85).
func (s *Store) checkExpiries(h *replicaHandle, c *command.Command) *kvpb.ErrorDetail {
	for i := range c.Writes {
		if d := s.checkExpiries(h, &c.Writes[i]); d != nil {
			return d
		}
	}
	if (!c.Expiry.Timed() && (c.Kind != command.Collection || !collection.ExpiresFields(c.Value))) || !h.raft.Leads() {
		return nil
	}
	switch agreed, at := h.raft.AgreedTime(), h.time.Load(); {
	case agreed == 0, s.timeIsDisputed(h.raft.IsSoleVoter()):
		return s.timeUnknown(h)
	case c.Expiry.Lifetime == command.Until && agreed < c.Expiry.Ms && c.Expiry.Ms <= at && s.leadOf(at, agreed) > 0:
		return busy(h.shard, 1000, "the key would expire at once, because the time of shard %v is %v ahead: see miructl cluster health",
			h.shard, s.leadOf(at, agreed))
	}
	return nil
}

func (s *Store) timeUnknown(h *replicaHandle) *kvpb.ErrorDetail {
	return busy(h.shard, 50,
		"no other store confirms the clock of store %v: synchronize the clocks, check the links between the stores, or start another store", s.config.Store)
}
