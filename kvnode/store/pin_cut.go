package store

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
)

// cutAttempt is a leader's part in one attempt at a cut, from the drain to the confirmation. Package
// router/routing/cut explains the protocol. A replica has at most one, and its worker owns it.
//
//	request  function    the replica
//	drain    begin       refuses new parts, and answers when none is prepared (B1)
//	pin      beginPause  stops proposing; when its log is applied, the applier takes the snapshot (B2)
//	confirm  confirm     checks that its log has not grown, resumes, and answers after a read round (B3)
//
// Two checks make a pin right: it holds no prepared part, and the leader's log still ends with it when
// the confirmation arrives. Drain and pause may end at any time, and then the attempt merely fails.
type cutAttempt struct {
	id      uint64
	replica *replicaHandle
	stage   cutStage
	holds   bool // the history (B8)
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

// begin starts an attempt.
func (wc *workerCuts) begin(h *replicaHandle, r *Request, now uint64) {
	if d := wc.admit(h, r, now); d != nil {
		r.refuse(d)
		return
	}
	a := &cutAttempt{id: r.Call.GetCutStep().Cut, replica: h, waiting: r, untilMs: now + uint64(wc.store.config.CutWait.Milliseconds())}
	if a.holds = r.Call.GetCutStep().HoldHistory; a.holds {
		wc.worker.feed.hold(h)
	}
	h.cut = a
	wc.attempts = append(wc.attempts, a)
	a.drain = wc.worker.drains.begin(h, func(refusal *kvpb.ErrorDetail) { wc.completeDrain(a, refusal) })
}

// admit refuses now what would fail later, so that no shard pauses in vain.
func (wc *workerCuts) admit(h *replicaHandle, r *Request, now uint64) *kvpb.ErrorDetail {
	if d := wc.worker.admit(h, r, now); d != nil {
		return d
	}
	if d := h.raft.CheckLeading(); d != nil {
		return d
	}
	s, held := wc.store, 0
	for _, p := range wc.pins {
		if p.shard == h.shard {
			held++
		}
	}
	switch {
	case r.Call.GetCutStep().HoldHistory && h.level.load() < level.Deltas:
		return aboveLevel(h, level.Deltas)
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

func (wc *workerCuts) completeDrain(a *cutAttempt, refusal *kvpb.ErrorDetail) {
	switch {
	case refusal == nil:
		a.stage = cutDrained
		a.takeWaiting().respondToStep(&kvpb.CutStepResponse{})
	case refusal.Reason == kvpb.Reason_REASON_BUSY && refusal.Lock == nil:
		// A router would repeat the step, and meanwhile all other shards would refuse transactions.
		d := wc.store.cutLost(a.replica.shard, "%s", refusal.Message)
		d.RetryAfterMs = refusal.RetryAfterMs
		wc.endAttempt(a, d)
	default:
		wc.endAttempt(a, refusal)
	}
}

func (a *cutAttempt) takeWaiting() *Request {
	r := a.waiting
	a.waiting = nil
	return r
}

// beginPause keeps new entries out of the log.
func (wc *workerCuts) beginPause(h *replicaHandle, r *Request, now uint64) {
	a, d := wc.attemptAt(cutDrained, h, r, now)
	if d != nil {
		r.refuse(d)
		return
	}
	c := &wc.store.config
	a.stage, a.waiting = cutPaused, r
	a.pausedMs = now
	a.untilMs = now + uint64(max(c.CutPause-c.TickEvery, c.TickEvery).Milliseconds()) // the next tick ends it
	h.raft.PauseWrites()
	wc.pinIfApplied(a)
}

// attemptAt returns the attempt that a step continues, which must have reached the stage.
func (wc *workerCuts) attemptAt(stage cutStage, h *replicaHandle, r *Request, now uint64) (*cutAttempt, *kvpb.ErrorDetail) {
	if h == nil || h.cut == nil || h.cut.id != r.Call.GetCutStep().Cut || h.cut.stage != stage {
		return nil, wc.store.cutLost(r.shard(), "shard %v has stopped waiting for the cut, or has another leader", r.shard())
	}
	a := h.cut
	if d := wc.checkAttempt(a, now); d != nil {
		wc.endAttempt(a, d)
		return nil, d
	}
	return a, nil
}

// checkAttempt returns why an attempt cannot go on.
func (wc *workerCuts) checkAttempt(a *cutAttempt, now uint64) *kvpb.ErrorDetail {
	switch h := a.replica; {
	case wc.worker.replicas[h.shard] != h || !h.raft.Leads():
		return wc.store.cutLost(h.shard, "store %v has stopped leading shard %v", wc.store.config.Store, h.shard)
	case a.untilMs <= now:
		return wc.store.cutLost(h.shard, "the cut took longer than shard %v may hold its writes back", h.shard)
	}
	return nil
}

// pinIfApplied asks the applier for the snapshot once a paused replica has applied its whole log.
func (wc *workerCuts) pinIfApplied(a *cutAttempt) {
	if _, all := a.replica.raft.AppliedAll(); a.stage == cutPaused && all {
		a.stage = cutPinning
		wc.worker.queueJob(job{replica: a.replica, task: takePin{a}})
	}
}

// takePin runs between two batches, where the machine's state and locks are those of the engine.
type takePin struct{ attempt *cutAttempt }

func (t takePin) execute(a *applier) bool {
	h, taken := t.attempt.replica, &pinTaken{attempt: t.attempt}
	defer a.worker.inbox.post(taken)
	state, history := h.machine.State(), h.machine.History()
	switch {
	case h.machine.Stopped() != nil:
		taken.err = h.machine.Stopped()
	case h.machine.Configuration().End != nil: // its children may have newer values
		taken.err = errEnded
	case h.machine.Txns().Locked(): // another shard may have committed its transaction
		taken.err = errors.New("a transaction is open")
	case t.attempt.holds && !history.IsHeld(state.Time):
		taken.err = errors.New("it does not hold its history yet")
	default:
		taken.pin = &pin{cut: t.attempt.id, shard: h.shard, index: state.Applied.Index, timeMs: state.Time, history: history}
		taken.pin.space = h.machine.Space()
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
		w.cuts.endAttempt(a, w.store.cutLost(h.shard, "shard %v could not be pinned: %v", h.shard, e.err))
	case h.cut != a:
		w.applier.jobs.post(job{task: dropPin{e.pin}})
	default:
		a.stage, a.pin = cutPinned, e.pin
		e.pin.row = h.row
		response := &kvpb.CutStepResponse{Index: e.pin.index}
		if a.holds {
			response.Position = &kvpb.FeedPosition{Generation: h.row.Generation, Version: e.pin.history.Version}
		}
		a.takeWaiting().respondToStep(response)
	}
}

func (e *pinTaken) abandon() {
	if e.err == nil {
		e.pin.snapshot.Release()
	}
}

// confirm succeeds if the pin is the shard's state at this moment. The log shows that this replica
// has added nothing. The read round then shows that no other had become the leader by now, so writes
// need not wait for it.
func (wc *workerCuts) confirm(h *replicaHandle, r *Request, now uint64) {
	a, d := wc.attemptAt(cutPinned, h, r, now)
	if d != nil {
		r.refuse(d)
		return
	}
	if index, all := h.raft.AppliedAll(); !all || index != a.pin.index {
		wc.endAttempt(a, nil)
		r.refuse(wc.store.cutLost(h.shard, "shard %v has changed during the cut", h.shard))
		return
	}
	wc.keepPin(a, now)
	wc.endAttempt(a, nil)
	r.found = &kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: &kvpb.CutStepResponse{
		Store: uint64(wc.store.config.Store), PauseMs: uint32(now - a.pausedMs),
	}}}
	r.read = shard.Read{Done: readFailed, Owner: r, Lapsed: true} // a lease would have to be checked again
	h.raft.Read(&r.read)
}

// keepPin makes the pin of an attempt readable.
func (wc *workerCuts) keepPin(a *cutAttempt, now uint64) {
	a.pin.untilMs = now + uint64(wc.store.config.PinLifetime.Milliseconds())
	wc.pins = append(wc.pins, a.pin)
	wc.store.metrics.pins.held.Inc()
	a.pin = nil
}

// endAttempt resumes writes and transactions. why answers the step that waits, if there is one.
func (wc *workerCuts) endAttempt(a *cutAttempt, why *kvpb.ErrorDetail) {
	h := a.replica
	if h.cut != a {
		return
	}
	h.cut = nil
	wc.attempts = slices.DeleteFunc(wc.attempts, func(each *cutAttempt) bool { return each == a })
	wc.worker.drains.end(a.drain)
	if a.stage >= cutPaused {
		wc.endPause(a)
	}
	if a.pin != nil {
		wc.worker.applier.jobs.post(job{task: dropPin{a.pin}})
	}
	if a.waiting != nil {
		a.takeWaiting().refuse(why)
	}
}

func (wc *workerCuts) endPause(a *cutAttempt) {
	h, now := a.replica, wc.store.config.Raft.Elapsed()
	wc.store.metrics.pins.pauses.Observe(float64(now-a.pausedMs) / 1000)
	// A stalled process must not earn a long rest.
	h.cutRestMs = now + pauseRestFactor*min(now-a.pausedMs, uint64(wc.store.config.CutPause.Milliseconds()))
	h.raft.ResumeWrites()
	if wc.worker.replicas[h.shard] == h {
		wc.worker.touch(h)
	}
}
