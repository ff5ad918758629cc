package store

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
)

// cutAttempt is a leader's part in one attempt at a cut, from the drain to the confirmation. Package
// router/cut explains the protocol. A replica has at most one, and its worker owns it.
//
//	request  function    the replica
//	drain    beginCut    refuses new parts, and answers when none is prepared (B1)
//	pin      beginPause  stops proposing; when its log is applied, the applier takes the snapshot (B2)
//	confirm  confirmCut  checks that its log has not grown, resumes, and answers after a read round (B3)
//
// Two checks make a pin right: it holds no prepared part, and the leader's log still ends with it when
// the confirmation arrives. Drain and pause may end at any time, and then the attempt merely fails.
type cutAttempt struct {
	id      uint64
	replica *replicaHandle
	stage   cutStage
	drain   *drain
	waiting *Request // the step that is not answered yet
	pin     *pin     // at stage pinned
	// In the store's Elapsed: when the pause began, and when the attempt ends by itself.
	pausedMs, untilMs uint64
}

type cutStage int

const (
	cutDraining cutStage = iota
	cutDrained
	cutPaused  // entries are still being committed or applied
	cutPinning // the applier has the task
	cutPinned
)

// pauseRestFactor is how much longer a shard takes writes than it has paused them: after the longest
// pause, 250 ms, the next may begin 5 s later (B5).
const pauseRestFactor = 19

// beginCut starts an attempt.
func (w *worker) beginCut(h *replicaHandle, r *Request, now uint64) {
	if d := w.admitCut(h, r, now); d != nil {
		r.refuse(d)
		return
	}
	a := &cutAttempt{id: r.Call.GetCutStep().Cut, replica: h, waiting: r, untilMs: now + uint64(w.store.config.CutWait.Milliseconds())}
	h.cut = a
	w.cuts.attempts = append(w.cuts.attempts, a)
	a.drain = w.beginDrain(h, func(refusal *kvpb.ErrorDetail) { w.completeDrain(a, refusal) })
}

// admitCut refuses now what would fail later, so that no shard pauses in vain.
func (w *worker) admitCut(h *replicaHandle, r *Request, now uint64) *kvpb.ErrorDetail {
	if d := w.admit(h, r, now); d != nil {
		return d
	}
	if d := h.raft.CheckLeading(); d != nil {
		return d
	}
	s, held := w.store, 0
	for _, p := range w.cuts.pins {
		if p.shard == h.shard {
			held++
		}
	}
	switch {
	case h.cut != nil:
		return s.cutLost(h.shard, "shard %v is taking part in another cut", h.shard)
	case held >= maxPinsPerShard:
		return s.cutLost(h.shard, "store %v holds %d cuts already: wait for other backups to end", s.config.Store, held)
	case s.diskLow.Load():
		return s.cutLost(h.shard, "the disk of store %v is almost full, and a cut keeps old values on it", s.config.Store)
	case now < h.cutRestMs:
		d := s.cutLost(h.shard, "shard %v has just paused its writes for a cut", h.shard)
		d.RetryAfterMs = uint32(h.cutRestMs - now)
		return d
	}
	return nil
}

func (w *worker) completeDrain(a *cutAttempt, refusal *kvpb.ErrorDetail) {
	switch {
	case refusal == nil:
		a.stage = cutDrained
		a.takeWaiting().respondToStep(&kvpb.CutStepResponse{})
	case refusal.Reason == kvpb.Reason_REASON_BUSY && refusal.Lock == nil:
		// A router would repeat the step, and meanwhile all other shards would refuse transactions.
		d := w.store.cutLost(a.replica.shard, "%s", refusal.Message)
		d.RetryAfterMs = refusal.RetryAfterMs
		w.endAttempt(a, d)
	default:
		w.endAttempt(a, refusal)
	}
}

func (a *cutAttempt) takeWaiting() *Request {
	r := a.waiting
	a.waiting = nil
	return r
}

// beginPause keeps new entries out of the log.
func (w *worker) beginPause(h *replicaHandle, r *Request, now uint64) {
	a, d := w.attemptAt(cutDrained, h, r, now)
	if d != nil {
		r.refuse(d)
		return
	}
	c := &w.store.config
	a.stage, a.waiting = cutPaused, r
	a.pausedMs = now
	a.untilMs = now + uint64(max(c.CutPause-c.TickEvery, c.TickEvery).Milliseconds()) // the next tick ends it
	h.raft.PauseWrites()
	w.pinIfApplied(a)
}

// attemptAt returns the attempt that a step continues, which must have reached the stage.
func (w *worker) attemptAt(stage cutStage, h *replicaHandle, r *Request, now uint64) (*cutAttempt, *kvpb.ErrorDetail) {
	if h == nil || h.cut == nil || h.cut.id != r.Call.GetCutStep().Cut || h.cut.stage != stage {
		return nil, w.store.cutLost(r.shard(), "shard %v has stopped waiting for the cut, or has another leader", r.shard())
	}
	a := h.cut
	if d := w.checkAttempt(a, now); d != nil {
		w.endAttempt(a, d)
		return nil, d
	}
	return a, nil
}

// checkAttempt returns why an attempt cannot go on.
func (w *worker) checkAttempt(a *cutAttempt, now uint64) *kvpb.ErrorDetail {
	switch h := a.replica; {
	case w.replicas[h.shard] != h || !h.raft.Leads():
		return w.store.cutLost(h.shard, "store %v has stopped leading shard %v", w.store.config.Store, h.shard)
	case a.untilMs <= now:
		return w.store.cutLost(h.shard, "the cut took longer than shard %v may hold its writes back", h.shard)
	}
	return nil
}

// pinIfApplied asks the applier for the snapshot once a paused replica has applied its whole log.
func (w *worker) pinIfApplied(a *cutAttempt) {
	if _, all := a.replica.raft.AppliedAll(); a.stage == cutPaused && all {
		a.stage = cutPinning
		w.queueJob(job{replica: a.replica, task: takePin{a}})
	}
}

// takePin runs between two batches, where the machine's state and locks are those of the engine.
type takePin struct{ attempt *cutAttempt }

func (t takePin) execute(a *applier) bool {
	h, taken := t.attempt.replica, &pinTaken{attempt: t.attempt}
	defer a.worker.inbox.post(taken)
	switch {
	case h.machine.Configuration().End != nil: // its children may have newer values
		taken.err = errEnded
	case h.machine.Txns().Locked(): // another shard may have committed its transaction
		taken.err = errors.New("a transaction is open")
	default:
		state := h.machine.State()
		taken.pin = &pin{cut: t.attempt.id, shard: h.shard, index: state.Applied.Index, timeMs: state.Time}
		taken.pin.snapshot, taken.err = a.store.config.Engine.Snapshot(h.machine.Space())
	}
	return true
}

// pinTaken is the result of takePin.
type pinTaken struct {
	attempt *cutAttempt
	pin     *pin
	err     error
}

func (e *pinTaken) handle(w *worker) {
	switch a, h := e.attempt, e.attempt.replica; {
	case e.err != nil:
		w.endAttempt(a, w.store.cutLost(h.shard, "shard %v could not be pinned: %v", h.shard, e.err))
	case h.cut != a:
		w.applier.jobs.post(job{task: dropPin{e.pin}})
	default:
		a.stage, a.pin = cutPinned, e.pin
		a.takeWaiting().respondToStep(&kvpb.CutStepResponse{Index: e.pin.index})
	}
}

func (e *pinTaken) abandon() {
	if e.err == nil {
		e.pin.snapshot.Release()
	}
}

// confirmCut succeeds if the pin is the shard's state at this moment. The log shows that this replica
// has added nothing. The read round then shows that no other had become the leader by now, so writes
// need not wait for it.
func (w *worker) confirmCut(h *replicaHandle, r *Request, now uint64) {
	a, d := w.attemptAt(cutPinned, h, r, now)
	if d != nil {
		r.refuse(d)
		return
	}
	if index, all := h.raft.AppliedAll(); !all || index != a.pin.index {
		w.endAttempt(a, nil)
		r.refuse(w.store.cutLost(h.shard, "shard %v has changed during the cut", h.shard))
		return
	}
	w.keepPin(a, now)
	w.endAttempt(a, nil)
	r.found = &kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: &kvpb.CutStepResponse{
		Store: uint64(w.store.config.Store), PauseMs: uint32(now - a.pausedMs),
	}}}
	r.read = shard.Read{Done: readFailed, Owner: r, Lapsed: true} // a lease would have to be checked again
	h.raft.Read(&r.read)
}

// keepPin makes the pin of an attempt readable.
func (w *worker) keepPin(a *cutAttempt, now uint64) {
	a.pin.untilMs = now + uint64(w.store.config.PinLifetime.Milliseconds())
	w.cuts.pins = append(w.cuts.pins, a.pin)
	w.store.metrics.pins.held.Inc()
	a.pin = nil
}

// endAttempt resumes writes and transactions. why answers the step that waits, if there is one.
func (w *worker) endAttempt(a *cutAttempt, why *kvpb.ErrorDetail) {
	h := a.replica
	if h.cut != a {
		return
	}
	h.cut = nil
	w.cuts.attempts = slices.DeleteFunc(w.cuts.attempts, func(each *cutAttempt) bool { return each == a })
	w.endDrain(a.drain)
	if a.stage >= cutPaused {
		w.endPause(a)
	}
	if a.pin != nil {
		w.applier.jobs.post(job{task: dropPin{a.pin}})
	}
	if a.waiting != nil {
		a.takeWaiting().refuse(why)
	}
}

func (w *worker) endPause(a *cutAttempt) {
	h, now := a.replica, w.store.config.Raft.Elapsed()
	w.store.metrics.pins.pauses.Observe(float64(now-a.pausedMs) / 1000)
	// A stalled process must not earn a long rest.
	h.cutRestMs = now + pauseRestFactor*min(now-a.pausedMs, uint64(w.store.config.CutPause.Milliseconds()))
	h.raft.ResumeWrites()
	if w.replicas[h.shard] == h {
		w.touch(h)
	}
}
