package transact

import (
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Call is a transaction to run.
type Call struct {
	// Request is a valid Txn or atomic BatchWrite. If it can write, it must have a session.
	Request  *kvpb.Request
	Deadline time.Time
	// OwnSession is true if the session is the router's. The Txn may then correct the session's timestamp. With a
	// client's session it returns CLOCK_SKEW instead, because only the client knows whether it has sent the write
	// before.
	OwnSession bool
	Options
}

// Options adapt a transaction to callers that need less than a gRPC client, such as Redis commands.
type Options struct {
	// Quiet leaves only the answers of gets in the response. However many writes there are, the outcome is then small
	// enough for the shard to store for retries (X16). Batches ignore Quiet.
	Quiet bool
	// NoVersions makes the router respond as soon as the transaction has committed. The response then has no versions
	// for the writes outside the home shard.
	NoVersions bool
	// Validate says that the caller has read the compared versions before the call. If each version is still current
	// when it is read again, all were current at the moment when the call began. With this option, a transaction that
	// has only comparisons needs just one read of each shard.
	Validate bool
	// MaxAborts ends the transaction with BUSY once this many attempts have run into a lock (X18). With zero, only
	// the deadline limits the attempts.
	MaxAborts int
	// FailFast ends the transaction with NO_QUORUM as soon as one of its shards is known to have no leader, unless
	// the transaction may have taken effect (X26).
	FailFast bool
	// Until, if set, replaces the router's default deadline.
	Until time.Time
	// CostlyFor, if set, names the user for whom the router makes this write, and says that the write is expected to
	// take at least CostlyWork. The write is then throttled together with the user's other costly writes.
	CostlyFor string
}

// CostlyWork is the amount of work, in the units that stores report (C11), from which a write counts as costly. That
// much work takes about 15 ms.
const CostlyWork = 1 << 20

// Result is how a transaction has ended.
type Result struct {
	// Response is the response to the Txn or BatchWrite, or an error.
	Response *kvpb.Response
	// Unavailable says that a shard's feature level is too low for the transaction, and that nothing has run (X13).
	// The field Response then holds the refusal that the transaction gets at the shard's level.
	Unavailable bool
	// Conflict is the hash of the key whose comparison has failed, or the hash of the lock that has caused a BUSY.
	// Otherwise it is nil.
	Conflict *partition.Hash

	// Shards is the number of shards that held the transaction's keys.
	Shards int
	// Attempts counts the runs of the commit protocol over several shards. Conflicts counts the runs that ran into a
	// lock.
	Attempts, Conflicts int
	// LockedRead says that the transaction only read, and had to take locks.
	LockedRead bool
}

// Txn is one transaction, from its call until its last lock is released.
//
// It runs in phases, one at a time. Each phase is planned with the current routes, and is a read of all shards, a
// command in one shard, or an attempt over several shards. A phase either gives the result, or leaves no effect that
// another phase could repeat. The next phase follows after a pause.
//
// Invariants:
//
//   - Every request that can commit writes has the same sequence number of one session. It goes to a shard that owns
//     the transaction's home hash, or owned that hash before a split. That shard applies one of these requests, and
//     answers the others with the stored outcome (X10).
//   - The result is a refusal only if no such request has taken effect or still can.
//   - The result comes by the call's deadline, because no step before the result has a later deadline.
type Txn struct {
	machine
	call    Call
	session *kvpb.Session // nil if nothing can be written

	phase    phase // nil between two phases
	resumeAt time.Time
	pauses   int
	// failedReads counts the reads without locks that found a key changed. At maxReads the transaction takes
	// locks.
	failedReads int
	// cannotWait is set if a shard has refused the read with which the transaction waits for a leader (see
	// leaderWait). The transaction then stops waiting and makes an attempt, to find out whether the shard refuses the
	// attempt too.
	cannotWait bool

	// lastErr is the refusal to report if the time runs out.
	lastErr *kvpb.ErrorDetail
	// doubt is set if the transaction was sent as a command to one shard, which then split, and the command may
	// have taken effect. Such a command has no attempt ID by which it could be aborted, so only a result from
	// the log ends the doubt.
	doubt *kvpb.ErrorDetail

	result             Result
	answered, canceled bool
}

// phase is one way to run a transaction.
type phase interface {
	// advance acts on the steps that have ended, and reports whether the phase is over.
	advance(*Txn) bool
}

// Begin returns the machine of a transaction. It has sent nothing yet.
func (c *Coordinator) Begin(call Call) *Txn {
	t := &Txn{machine: machine{coordinator: c}, call: call}
	if request.Writes(call.Request) {
		t.session = call.Request.Session
		t.failedReads = maxReads
	}
	return t
}

// Cancel prevents further phases, because the client has gone. Locks are still released.
func (t *Txn) Cancel() { t.canceled = true }

// InDoubt reports, during a pause, whether the transaction may have taken effect.
func (t *Txn) InDoubt() bool { return t.phase != nil || t.doubt != nil }

// GiveUp fails a paused transaction with a refusal, which the following Next returns. InDoubt must be false.
func (t *Txn) GiveUp(why *kvpb.ErrorDetail) { t.fail(why) }

// Next implements Machine.
func (t *Txn) Next(now time.Time, table *routes.Table) Work {
	t.now, t.table = now, table
	for t.phase == nil || t.phase.advance(t) {
		if t.phase != nil {
			t.phase = nil
			t.work.Dropped = true
		}
		if t.answered {
			break
		}
		if now.Before(t.resumeAt) && !t.canceled {
			t.work.WakeAt = t.resumeAt
			break
		}
		t.phase = t.plan()
	}
	return t.takeWork(t.answered && t.phase == nil)
}

// plan begins the next phase. It returns nil if no phase is left running, for example because the deadline has
// passed.
func (t *Txn) plan() phase {
	if t.isLate() {
		t.expire()
		return nil
	}
	if t.failedReads < maxReads {
		return t.beginRead()
	}
	if route, oneHash := t.onlyShard(); route != nil {
		return t.beginSingle(route, oneHash)
	}
	if key := t.leaderless(); key != nil {
		return t.beginLeaderWait(key)
	}
	return t.beginAttempt()
}

// onlyShard returns the shard that has all keys, or nil.
func (t *Txn) onlyShard() (route *routes.Route, oneHash bool) {
	hashes := Hashes(t.call.Request)
	route = t.table.FindHash(hashes.First)
	if !route.Range.Contains(hashes.Last) {
		return nil, false
	}
	return route, hashes.First == hashes.Last
}

// Hashes returns the lowest and the highest hash in a valid Txn or BatchWrite.
func Hashes(r *kvpb.Request) partition.Range {
	hashes := partition.Range{First: partition.Whole.Last}
	add := func(key []byte) {
		h := partition.Of(key)
		hashes.First = min(hashes.First, h)
		hashes.Last = max(hashes.Last, h)
	}
	for _, w := range r.GetBatchWrite().GetWrites() {
		add(write.Of(w).Key)
	}
	for key := range write.TxnKeys(r.GetTxn()) {
		add(key)
	}
	return hashes
}

// wide returns the call as a LargeTxn, which needs level.Transactions. It returns a batch unchanged.
func (t *Txn) wide() *kvpb.Request {
	txn := t.call.Request.GetTxn()
	if txn == nil {
		return t.call.Request
	}
	return &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: txn, Quiet: t.call.Quiet}}}
}

func (t *Txn) writes() bool { return t.session != nil }

func (t *Txn) isLate() bool { return t.canceled || !t.now.Before(t.call.Deadline) }

// stepDeadline returns the deadline for a step of the commit protocol over shards.
func (t *Txn) stepDeadline() time.Time {
	if !t.answered && t.call.Deadline.Before(t.limit()) {
		return t.call.Deadline
	}
	return t.limit()
}

// retry schedules another try of the transaction after a pause. It fails the transaction if no time is left.
func (t *Txn) retry(why *kvpb.ErrorDetail) {
	if t.answered || t.givesUpAt(ident.ShardID(why.Shard)) {
		return
	}
	// Keep an earlier refusal in place of a timeout, because it explains better why the time ran out.
	if t.lastErr == nil || why.Reason != kvpb.Reason_REASON_DEADLINE {
		t.lastErr = why
	}
	t.resumeAt = t.now.Add(max(t.nextPause(), time.Duration(why.RetryAfterMs)*time.Millisecond))
	if t.canceled || !t.resumeAt.Before(t.call.Deadline) {
		t.expire()
	}
}

func (t *Txn) nextPause() time.Duration {
	t.pauses++
	return t.coordinator.pause(t.pauses - 1)
}

// restamp retries with a store's time as the session's timestamp. It fails instead if the session is the
// client's, or if an earlier request may have taken effect: the store may have dropped that result, and would
// apply the write again under a new timestamp.
func (t *Txn) restamp(why *kvpb.ErrorDetail, storeMs uint64) {
	if !t.call.OwnSession || !t.writes() || t.doubt != nil || storeMs == 0 {
		t.fail(why)
		return
	}
	old := t.session
	t.session = &kvpb.Session{Client: old.Client, Sequence: old.Sequence, AnsweredBelow: old.AnsweredBelow, FirstSentMs: storeMs}
	t.retry(asRefusal(why))
}
