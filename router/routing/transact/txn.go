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
	// OwnSession is true if the write uses the router's session instead of a client's. The session includes a
	// timestamp, which a store may refuse as wrong. In the router's own session, the Txn may correct the timestamp
	// and retry.
	//
	// In a client's session, that retry could apply the write twice, because the client may have sent it before. So
	// the client gets CLOCK_SKEW instead.
	OwnSession bool
	// Wake must lead to a call of Next. Without it the transaction waits in no line, and only pauses after a conflict (X66).
	Wake func()
	Options
}

// Options adjust how a transaction runs and what it returns. They serve callers such as Redis commands, which do not
// need everything that a gRPC client gets.
type Options struct {
	// Quiet leaves the results of writes out of the response, so that only the results of gets remain. This allows
	// transactions with many writes, because a shard must store each response for retries, and limits its size (X16).
	// Batches ignore Quiet.
	Quiet bool
	// NoVersions makes the router respond as soon as the commit is decided, without waiting for all shards to apply
	// their writes. The response then lacks the versions of the writes that it has not waited for.
	NoVersions bool
	// Validate means that the transaction's comparisons check key versions from an earlier read by the caller.
	//
	// A consistent read of several shards normally reads each key twice, to check that none has changed. With
	// Validate, the caller's read counts as the first. A transaction that only compares versions then reads each
	// shard just once.
	Validate bool
	// Wide gives a Txn the limits and the time of a wide transaction (X50). It must have no "else" operations.
	Wide bool
	// MaxAborts ends the transaction with BUSY once this many attempts have run into a lock (X18), unless an earlier
	// attempt may have taken effect. With zero, only the deadline limits the attempts.
	MaxAborts int
	// NoLocks ends a transaction that only reads with BUSY if its first try fails, instead of taking locks (X12).
	NoLocks bool
	// FailFast ends the transaction with NO_QUORUM as soon as one of its shards is known to have no leader, unless
	// the transaction may have taken effect (X26).
	FailFast bool
	// Until, if set, replaces the router's default deadline.
	Until time.Time
	// User names the user for whom the router makes a request of its own. Stores count the work towards that user's share.
	User string
	// FreezeID, unless zero, names the freeze at whose time the shards run the requests (X59).
	FreezeID uint64
	// ReportsWaits puts the longest wait into the response, which must then not reach a client.
	ReportsWaits bool
	// AnswerBytes, if set, is the expected size of the answer to each operation. Without it, only transactions of
	// plain writes or of reads are shared (X68).
	AnswerBytes int
}

// Result is how a transaction has ended.
type Result struct {
	// Response is the response to the Txn or BatchWrite, or an error.
	Response *kvpb.Response
	// Conflict is the hash of the key whose comparison has failed, or of the locked key that has caused a BUSY error.
	// In all other cases it is nil.
	Conflict *partition.Hash

	// Shards is the number of shards that held the transaction's keys.
	Shards int
	// Attempts is how many times the router has tried a cross-shard commit of this transaction. Conflicts is how many
	// of those tries were blocked by a lock.
	Attempts, Conflicts int
	// LockedRead is true for a read-only transaction that had to fall back to locking its keys.
	LockedRead bool
}

// Txn is one transaction, from its start until its last lock is released.
//
// It runs in phases, one at a time. A phase is one try with the current routes: a read without locks, a command in
// one shard, or a cross-shard commit. If a phase ends without a result, another starts after a pause.
//
// Invariants:
//
//   - The writes are never applied twice. Every commit request has the same session and sequence number, and is
//     routed by the same key hash, or follows the forward that is stored there (X67). So the receiving shard
//     recognizes a duplicate, even after a split (X10).
//   - The result is a refusal only if no commit request has taken effect, and none ever will.
//   - The result is ready no later than Call.Deadline, because it depends on no request with a later deadline.
type Txn struct {
	machine
	call    Call
	session *kvpb.Session // nil for a read-only transaction
	// silent is the client's TxnRequest.quiet, which call.Request lacks (X42).
	silent, hasRanges bool
	// wideParts is set for a wide transaction with several hashes, and for one whose ranges have many copies (X36).
	wideParts bool
	// beganUs is when the first attempt over shards began, by the stores' time. attemptAt is when the latest phase did.
	beganUs   uint64
	attemptAt time.Time
	turn      turn
	// home is the hash at which the next attempt is decided. It is nil until a forward was tried or found (X67).
	home *partition.Hash

	// "phase" is what the transaction is doing now. It is nil during the pause before a retry.
	phase    phase
	resumeAt time.Time
	pauses   int
	// failedReads counts the failed tries to read without locks, for example because a key changed meanwhile. Once
	// the count reaches maxReads, the transaction takes locks. A transaction that needs locks anyway sets it to
	// maxReads at once.
	failedReads int
	// cannotWait makes the transaction try to commit even though a shard seems to have no leader. Normally it would
	// first send that shard a read, which returns once there is a leader. cannotWait is set if that read fails with a
	// permanent error, because a commit might still succeed.
	cannotWait bool

	// lastErr is the refusal to report if the time runs out.
	lastErr *kvpb.ErrorDetail
	// "doubt" is the error of an earlier try that may have taken effect, or nil. It is set if the transaction was
	// sent to a single shard, and that shard split before the outcome was known. The router can learn the outcome
	// only by sending the transaction again.
	doubt *kvpb.ErrorDetail

	result             Result
	answered, canceled bool
}

// phase is what a transaction is currently doing: reading without locks, running in one shard, committing across
// shards, or waiting for a leader or a lock.
type phase interface {
	// advance handles the responses that have arrived, and may send further requests. It returns true when this phase
	// of the transaction is over.
	advance(*Txn) bool
}

// Begin creates the state machine of a transaction. Nothing is sent until the caller calls Next.
func (c *Coordinator) Begin(call Call) *Txn {
	txn := call.Request.GetTxn()
	t := &Txn{machine: machine{coordinator: c}, call: call, silent: txn.GetQuiet(), hasRanges: write.HasRanges(txn)}
	t.call.Request = write.WithoutQuiet(call.Request)
	t.call.Quiet = call.Quiet || write.QuietAtShards(txn)
	t.call.NoVersions = call.NoVersions || t.silent
	if call.Wide {
		hashes := Hashes(call.Request)
		t.wideParts = hashes.First != hashes.Last
	}
	writes := request.Writes(call.Request)
	if writes {
		t.session = call.Request.Session
	}
	if writes || t.hasRanges {
		t.failedReads = maxReads
	}
	return t
}

// Cancel stops the transaction from starting another try. Call it when the client has gone. The transaction still
// releases its locks.
func (t *Txn) Cancel() { t.canceled = true }

// InDoubt reports whether the transaction may have taken effect. Call it only while the transaction pauses before a
// retry, that is, after Next has returned a Work.WakeAt.
func (t *Txn) InDoubt() bool { return t.phase != nil || t.doubt != nil }

// GiveUp fails a transaction that is waiting to retry. The next call of Next returns the given refusal as the result.
// Call GiveUp only if InDoubt returns false.
func (t *Txn) GiveUp(why *kvpb.ErrorDetail) { t.fail(why) }

// Next advances the transaction using the responses received so far. It returns what the caller must do now, such as
// the requests to send.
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
		if t.isPaused() {
			t.work.WakeAt = t.resumeAt
			break
		}
		t.phase = t.plan()
	}
	return t.takeWork(t.answered && t.phase == nil)
}

// plan starts the transaction's next phase. It returns nil if it has started nothing, for example because the deadline
// has passed.
func (t *Txn) plan() phase {
	t.attemptAt = t.now
	if t.isLate() {
		t.expire()
		return nil
	}
	if t.call.NoLocks && t.failedReads > 0 {
		t.fail(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the keys could not be read as one state without locks: try again"))
		return nil
	}
	if t.failedReads < maxReads {
		return t.beginRead()
	}
	if route, oneHash := t.onlyShard(); route != nil {
		return t.beginSingle(route, oneHash)
	}
	if route, key := t.leaderless(); route != nil {
		t.leaveLines()
		return t.beginLeaderWait(route, key)
	}
	if len(t.turn.lockedKey) > 0 {
		return t.beginLockWait()
	}
	return t.beginAttempt()
}

// onlyShard returns the route of the shard that owns all keys of the transaction, or nil if they span shards. It also
// reports whether all the keys have the same hash.
func (t *Txn) onlyShard() (route *routes.Route, oneHash bool) {
	hashes := Hashes(t.call.Request)
	route = t.table.FindHash(hashes.First)
	if !route.Range.Contains(hashes.Last) {
		return nil, false
	}
	return route, hashes.First == hashes.Last
}

// Hashes returns the lowest and the highest hash of the keys and ranges in a valid Txn or BatchWrite request.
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
	for keys := range write.Ranges(r.GetTxn()) {
		of := write.HashesOf(keys)
		hashes = partition.Range{First: min(hashes.First, of.First), Last: max(hashes.Last, of.Last)}
	}
	return hashes
}

// large converts the client's Txn request to a LargeTxn request, whose keys may have different hashes within one
// shard. A BatchWrite request is returned unchanged.
func (t *Txn) large() *kvpb.Request {
	txn := t.call.Request.GetTxn()
	if txn == nil {
		return t.call.Request
	}
	return &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: txn, Quiet: t.call.Quiet}}}
}

func (t *Txn) writes() bool { return t.session != nil }

func (t *Txn) isLate() bool { return t.canceled || !t.now.Before(t.call.Deadline) }

// limit is like machine.limit, but knows that a wide transaction has more time.
func (t *Txn) limit() time.Time { return t.now.Add(t.coordinator.limitOf(t.wideParts)) }

// stepDeadline returns the deadline for one request of a cross-shard commit. The client's deadline applies only until
// the client has its result.
func (t *Txn) stepDeadline() time.Time {
	if !t.answered && t.call.Deadline.Before(t.limit()) {
		return t.call.Deadline
	}
	return t.limit()
}

// retry is pause for a cause that may last, and that the transactions behind this one may not share.
func (t *Txn) retry(why *kvpb.ErrorDetail) {
	t.leaveLines()
	t.pause(why)
}

// pause schedules another try of the transaction. It fails the transaction if no time is left.
func (t *Txn) pause(why *kvpb.ErrorDetail) {
	if t.answered || t.givesUpAt(ident.ShardID(why.Shard)) {
		return
	}
	// Remember the error, to report it to the client if time runs out. But do not overwrite an earlier error with a
	// mere timeout, which explains less.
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
	if t.hasRanges || t.wideParts {
		return t.coordinator.pauseAfter(t.now.Sub(t.attemptAt), t.pauses-1)
	}
	return t.coordinator.pause(t.pauses - 1)
}

// restamp retries a write after a store has refused the write's timestamp. The retry carries the store's time,
// storeMs.
//
// A new timestamp can make a duplicate look like a new write. So restamp fails the transaction instead if an earlier
// try has an unknown outcome. It also does so for a client's session, because the client may have sent the write
// before.
func (t *Txn) restamp(why *kvpb.ErrorDetail, storeMs uint64) {
	if !t.call.OwnSession || !t.writes() || t.doubt != nil || storeMs == 0 {
		t.fail(why)
		return
	}
	old := t.session
	t.session = &kvpb.Session{Client: old.Client, Sequence: old.Sequence, AnsweredBelow: old.AnsweredBelow, FirstSentMs: storeMs}
	t.retry(asRefusal(why))
}
