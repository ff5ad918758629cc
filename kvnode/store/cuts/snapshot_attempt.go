package cuts

import (
	"errors"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
)

// ReadSnapshotHost is what this package needs from a replica for the snapshots of clients. It runs each callback later,
// on the worker, unless the store stops first.
type ReadSnapshotHost interface {
	// CheckLeader returns an error unless the replica runs, leads and has not split.
	CheckLeader() *kvpb.ErrorDetail
	Term() uint64
	// CheckGates returns an error if a gate or a freeze refuses reads of [start, end).
	CheckGates(start, end []byte) *kvpb.ErrorDetail
	// Blockers appends the prepared transactions whose locks block a read of [start, end).
	Blockers(start, end []byte, into []fsm.Blocker) []fsm.Blocker
	// LockedBy returns the error with which a router resolves the lock (X7).
	LockedBy(fsm.Blocker) *kvpb.ErrorDetail
	// AwaitRead calls done when a linearizable read could be served.
	AwaitRead(done func(*kvpb.ErrorDetail))
	// AwaitEntry proposes an empty entry, and calls done when that is applied. It implies AwaitRead.
	AwaitEntry(done func(*kvpb.ErrorDetail))
	// HasOpenWrites reports whether a write is queued or in the log, and not applied.
	HasOpenWrites() bool
	// Now returns the leader's time.
	Now() uint64
	// IsExpiryDue reports whether a key may have expired by that time, but not by the shard's.
	IsExpiryDue(nowMs uint64) bool
	// Submit proposes a write again that [Replica.Parks] has kept.
	Submit(*fsm.Proposal)
	// OnApplier runs take between two batches, and passes its result to done.
	OnApplier(take TakeFunc, done func(*Pin, error))
}

const (
	stepDrain   = kvpb.CutStep_CUT_STEP_SNAPSHOT_DRAIN
	stepMark    = kvpb.CutStep_CUT_STEP_SNAPSHOT_MARK
	stepPin     = kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN
	stepConfirm = kvpb.CutStep_CUT_STEP_SNAPSHOT_CONFIRM
	stepTake    = kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE
)

// readSnapshotAttempt is a leader's state while it pins its shard for a client's snapshot of some ranges. A router sends
// one of these sequences, with a drain in front if an earlier attempt has met a conflict:
//
//	step     what the leader does
//	take     waits as for a linearizable read, takes the pin and keeps it (B27)
//
//	mark     notes from now on whether a key in the ranges is written (B28)
//	pin      takes the pin
//	confirm  waits as for a linearizable read, and keeps the pin if the ranges are unchanged and not locked
//
// Three checks make the snapshot correct: no lock in the ranges at the pin or at the confirmation, no write to them
// from the mark on, and one term throughout. The drain and its [hold] only make success likely, and may end at any time.
type readSnapshotAttempt struct {
	replica *Replica
	id      readSnapshotID
	ranges  ranges
	term    uint64
	// step is the last one that has begun. waiting is its request until that is answered.
	step    kvpb.CutStep
	waiting Request
	untilMs uint64

	// The step goes on with afterLocks when the blockers have released their locks.
	blockers     []fsm.Blocker
	afterLocks   func()
	locksUntilMs uint64

	hold *hold // nil without a drain
	pin  *Pin
	// written is set by the applier.
	written atomic.Bool
	ended   bool
}

// stepSnapshot handles a request for a snapshot. r is nil if the store has no replica of the shard.
func (w *Worker) stepSnapshot(r *Replica, request Request, ask *kvpb.CutStepRequest, lost func() *kvpb.ErrorDetail) {
	a := r.readSnapshotAttemptOf(idOf(ask))
	isFirst := len(ask.Ranges) > 0
	// Any other request is a repetition after a lost response.
	if a != nil && (isFirst || a.waiting != nil || !follows(a.step, ask.Step)) {
		a.end(lost())
		a = nil
	}
	var d *kvpb.ErrorDetail
	switch {
	case isFirst:
		if d = request.Admit(); d == nil {
			a, d = r.beginSnapshot(ask)
		}
	case a == nil:
		d = lost()
	}
	if d != nil {
		request.Refuse(d)
		return
	}
	a.step, a.waiting, a.untilMs = ask.Step, request, w.service.after(w.service.config.MaxWait)
	a.then(a.run)(nil)
}

func follows(last, next kvpb.CutStep) bool {
	switch last {
	case stepDrain:
		return next == stepMark || next == stepTake
	case stepMark:
		return next == stepPin
	default:
		return last == stepPin && next == stepConfirm
	}
}

func (r *Replica) readSnapshotAttemptOf(id readSnapshotID) *readSnapshotAttempt {
	if r == nil {
		return nil
	}
	for _, a := range r.readSnapshotAttempts {
		if a.id == id {
			return a
		}
	}
	return nil
}

func (r *Replica) beginSnapshot(ask *kvpb.CutStepRequest) (*readSnapshotAttempt, *kvpb.ErrorDetail) {
	if len(ask.Ranges) > maxRanges || ask.Step == stepPin || ask.Step == stepConfirm {
		return nil, refusal.New(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard, "a snapshot cannot begin with %v of %d ranges", ask.Step, len(ask.Ranges))
	}
	a := &readSnapshotAttempt{replica: r, id: idOf(ask), ranges: ask.Ranges, term: r.readSnapshotHost.Term()}
	if d := r.service.snapshots.begin(a.id, r.shard); d != nil {
		return nil, d
	}
	if len(r.readSnapshotAttempts) == 0 {
		r.worker.snapshotting = append(r.worker.snapshotting, r)
	}
	r.readSnapshotAttempts = append(r.readSnapshotAttempts, a)
	return a, nil
}

// then returns the callback for the end of a wait. It goes on with next if the attempt still can.
func (a *readSnapshotAttempt) then(next func()) func(*kvpb.ErrorDetail) {
	return func(d *kvpb.ErrorDetail) {
		if a.ended {
			return
		}
		if d == nil {
			d = a.check()
		}
		if d != nil {
			a.end(d)
			return
		}
		next()
	}
}

func (a *readSnapshotAttempt) check() *kvpb.ErrorDetail {
	r := a.replica
	if d := r.readSnapshotHost.CheckLeader(); d != nil {
		return d
	}
	if r.readSnapshotHost.Term() != a.term {
		return r.service.Lost(r.shard, "shard %v has had an election during the snapshot", r.shard)
	}
	for _, keys := range a.ranges {
		if d := r.readSnapshotHost.CheckGates(keys.Start, keys.End); d != nil {
			return d
		}
	}
	return nil
}

func (a *readSnapshotAttempt) run() {
	host := a.replica.readSnapshotHost
	now := host.Now()
	switch {
	case a.step == stepDrain:
		a.drain()
	case a.step == stepMark:
		a.hold.includeWrites()
		a.awaitOpenWrites(func() { a.awaitLocks(a.mark) })
	case a.step == stepConfirm:
		host.AwaitRead(a.then(a.confirm))
	case host.IsExpiryDue(now): // a scan would not show such a key either (R34)
		host.AwaitEntry(a.then(func() { a.awaitLocks(func() { a.takePin(0) }) }))
	case a.step == stepTake:
		host.AwaitRead(a.then(func() { a.awaitLocks(func() { a.takePin(now) }) }))
	default:
		a.takePin(now)
	}
}

func (a *readSnapshotAttempt) drain() {
	h, d := a.replica.beginHold(a.ranges)
	if d != nil {
		a.end(d)
		return
	}
	a.hold = h
	a.awaitOpenWrites(func() {
		a.awaitLocks(func() { a.respond(&kvpb.CutStepResponse{}) })
	})
}

// awaitOpenWrites lets the writes end that have come before the hold.
func (a *readSnapshotAttempt) awaitOpenWrites(next func()) {
	if host := a.replica.readSnapshotHost; a.hold != nil && host.HasOpenWrites() {
		host.AwaitEntry(a.then(next))
		return
	}
	next()
}

// awaitLocks waits only for the present locks, as a read does (X6).
func (a *readSnapshotAttempt) awaitLocks(next func()) {
	s := a.replica.service
	a.blockers, a.afterLocks, a.locksUntilMs = a.findBlockers(), next, s.after(s.config.LockWait)
	a.reviewLocks()
}

func (a *readSnapshotAttempt) findBlockers() (found []fsm.Blocker) {
	for _, keys := range a.ranges {
		found = a.replica.readSnapshotHost.Blockers(keys.Start, keys.End, found)
	}
	return found
}

func (a *readSnapshotAttempt) reviewLocks() {
	a.blockers = slices.DeleteFunc(a.blockers, func(b fsm.Blocker) bool { return b.Part.Released() })
	if next := a.afterLocks; next != nil && len(a.blockers) == 0 {
		a.afterLocks = nil
		a.then(next)(nil)
	}
}

func (a *readSnapshotAttempt) mark() {
	marked := append(slices.Clone(a.replica.markedAttempts()), a)
	a.replica.marked.Store(&marked)
	a.respond(&kvpb.CutStepResponse{})
}

func (r *Replica) markedAttempts() []*readSnapshotAttempt {
	if marked := r.marked.Load(); marked != nil {
		return *marked
	}
	return nil
}

// IsMarked reports whether NoteWritten must be called. It costs one atomic load, and the applier may call it.
func (r *Replica) IsMarked() bool { return r != nil && len(r.markedAttempts()) > 0 }

// NoteWritten takes the keys of a batch. The applier calls it after the commit, and before it releases the batch's
// locks or reports the entries as applied.
func (r *Replica) NoteWritten(keys iter.Seq2[[]byte, uint64]) {
	for _, a := range r.markedAttempts() {
		for key := range keys {
			if a.written.Load() || a.ranges.contain(key) {
				a.written.Store(true)
				break
			}
		}
	}
}

// takePin gets the leader's time at the start of the step, or 0 if an entry has advanced the shard's time since.
func (a *readSnapshotAttempt) takePin(beganMs uint64) {
	a.replica.readSnapshotHost.OnApplier(takeRanges(a.ranges, a.term, beganMs), a.completePin)
}

func (a *readSnapshotAttempt) completePin(p *Pin, err error) {
	r := a.replica
	switch {
	case a.ended && err == nil:
		r.worker.release(p.view)
	case a.ended:
	case errors.Is(err, errConflict):
		a.conflict()
	case err != nil:
		a.end(r.service.Lost(r.shard, "shard %v could not be pinned: %v", r.shard, err))
	default:
		a.pin = p
		p.shard, p.row = r.shard, r.row
		if cached, ok := p.view.(interface{ FillCache() }); ok { // unlike backups, clients read the same keys often
			cached.FillCache()
		}
		a.then(a.reportPin)(nil)
	}
}

func (a *readSnapshotAttempt) reportPin() {
	step := &kvpb.CutStepResponse{Index: a.pin.index, Position: a.pin.position(a.pin.version)}
	switch {
	case a.step == stepTake:
		a.keep(step)
	case a.written.Load():
		a.conflict()
	default:
		a.respond(step)
	}
}

// confirm looks for locks first, because the applier notes the writes of a transaction before it releases its locks.
func (a *readSnapshotAttempt) confirm() {
	if len(a.findBlockers()) > 0 || a.written.Load() {
		a.conflict()
		return
	}
	a.keep(&kvpb.CutStepResponse{})
}

func (a *readSnapshotAttempt) keep(step *kvpb.CutStepResponse) {
	if replaced := a.replica.service.snapshots.keep(a.id, a.pin); replaced != nil {
		a.replica.worker.release(replaced.view)
	}
	a.pin = nil
	a.respond(step)
	a.end(nil)
}

func (a *readSnapshotAttempt) conflict() {
	a.respond(&kvpb.CutStepResponse{Conflict: true})
	a.end(nil)
}

func (a *readSnapshotAttempt) respond(step *kvpb.CutStepResponse) {
	request := a.waiting
	a.waiting = nil
	request.Respond(a.replica.service.response(step))
}

// tick ends the hold or the attempt if its time is over.
func (a *readSnapshotAttempt) tick(now uint64) {
	r := a.replica
	if a.hold != nil && a.hold.untilMs <= now {
		a.hold.end()
	}
	switch d := a.check(); {
	case d != nil:
		a.end(d)
	case len(a.blockers) > 0 && a.locksUntilMs <= now:
		a.end(r.readSnapshotHost.LockedBy(a.blockers[0]))
	case a.untilMs <= now:
		a.end(r.service.Lost(r.shard, "the snapshot took longer than shard %v waits for it", r.shard))
	}
}

// end refuses an unanswered request with the given error.
func (a *readSnapshotAttempt) end(why *kvpb.ErrorDetail) {
	if a.ended {
		return
	}
	r := a.replica
	a.ended, a.afterLocks = true, nil
	r.readSnapshotAttempts = without(r.readSnapshotAttempts, a)
	if len(r.readSnapshotAttempts) == 0 {
		r.worker.snapshotting = without(r.worker.snapshotting, r)
	}
	if marked := r.markedAttempts(); slices.Contains(marked, a) {
		r.marked.Store(new(without(marked, a)))
	}
	r.service.snapshots.end(a.id)
	a.hold.end()
	if a.pin != nil {
		r.worker.release(a.pin.view)
	}
	if a.waiting != nil {
		a.waiting.Refuse(why)
	}
}

// without returns a copy, so that a loop over the list may remove its items.
func without[T comparable](list []T, item T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(each T) bool { return each == item })
}
