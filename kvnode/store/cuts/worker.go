package cuts

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Request is a router's call for one step in taking a pin. It is answered by exactly one call of Respond,
// RespondIfLeader or Refuse.
type Request interface {
	// Admit runs the checks that the store applies to every request. It returns an error unless a replica of this
	// store leads the shard.
	Admit() *kvpb.ErrorDetail
	Respond(response *kvpb.Response)
	// RespondIfLeader responds once a majority has confirmed that the replica still leads, and refuses otherwise.
	RespondIfLeader(response *kvpb.Response)
	Refuse(why *kvpb.ErrorDetail)
}

// Worker holds the pins of one worker's shards, and the attempts to take new ones.
type Worker struct {
	service  *Service
	release  func(engine.FixedView)
	attempts []*attempt
	pins     []*Pin // the finished pins, which backups may read; an unfinished one is in its attempt
	// snapshotting lists the replicas that have a [readSnapshotAttempt].
	snapshotting []*Replica
}

// NewWorker returns a Worker, which manages the pins of one store worker's shards. The Worker calls
// "release" to free a fixed view. Freeing may wait for the engine, so "release" must hand that work to another
// goroutine.
func (s *Service) NewWorker(release func(engine.FixedView)) *Worker {
	return &Worker{service: s, release: release}
}

// Step handles a router's request to take, renew or release a shard's pin. The argument r is nil if this
// store has no replica of the shard. Pins that a former replica took may still exist in that case.
func (w *Worker) Step(shard ident.ShardID, r *Replica, request Request, ask *kvpb.CutStepRequest) {
	if ask.GetOwner() != 0 {
		w.handleSnapshot(shard, r, request, ask)
		return
	}
	s, now := w.service, w.service.config.Elapsed()
	switch step := ask.GetStep(); step {
	case kvpb.CutStep_CUT_STEP_DRAIN:
		if d := request.Admit(); d != nil {
			request.Refuse(d)
			return
		}
		r.begin(request, ask, now)
	case kvpb.CutStep_CUT_STEP_PIN:
		if a := r.attemptOf(ask.Cut); w.mayContinue(shard, a, drained, request, now) {
			a.pause(request, now)
		}
	case kvpb.CutStep_CUT_STEP_CONFIRM:
		if a := r.attemptOf(ask.Cut); w.mayContinue(shard, a, pinned, request, now) {
			a.confirm(request, now)
		}
	case kvpb.CutStep_CUT_STEP_RENEW:
		if w.renew(shard, ask.Cut) == nil {
			request.Refuse(s.noPin(shard))
			return
		}
		request.Respond(s.response(&kvpb.CutStepResponse{}))
	case kvpb.CutStep_CUT_STEP_RELEASE:
		if a := r.attemptOf(ask.Cut); a != nil {
			a.end(s.Lost(shard, "the cut was released"))
		}
		w.dropPins(func(p *Pin) bool { return p.cut == ask.Cut && p.shard == shard })
		request.Respond(s.response(&kvpb.CutStepResponse{}))
	default:
		request.Refuse(unknownStep(shard, step))
	}
}

func unknownStep(shard ident.ShardID, step kvpb.CutStep) *kvpb.ErrorDetail {
	return refusal.New(kvpb.Reason_REASON_UNIMPLEMENTED, shard, "this store does not know step %d of a cut; upgrade it to the router's version", step)
}

// mayContinue reports whether an attempt exists, is at the given stage, and is still valid. If not, mayContinue refuses
// the request.
func (w *Worker) mayContinue(shard ident.ShardID, a *attempt, at stage, request Request, now uint64) bool {
	if a == nil || a.stage != at {
		request.Refuse(w.service.Lost(shard, "shard %v has stopped waiting for the cut, or has another leader", shard))
		return false
	}
	if d := a.check(now); d != nil {
		a.end(d)
		request.Refuse(d)
		return false
	}
	return true
}

// Use looks up a pin in order to read it, and extends its lifetime. Use fails if no pin matches the given shard, owner,
// cut ID and applied index. The owner of a cut is zero. The caller must release Pin.FixedView.
func (w *Worker) Use(shard ident.ShardID, owner, cut, index uint64) (*Pin, *kvpb.ErrorDetail) {
	if owner == 0 {
		p, d := w.use(shard, cut, index)
		if d == nil {
			p.view.Retain()
		}
		return p, d
	}
	p := w.service.UseReadSnapshot(shard, owner, cut)
	if p == nil {
		return nil, w.service.noSnapshot(shard)
	}
	if p.index != index {
		w.release(p.view)
		return nil, w.service.noSnapshot(shard)
	}
	return p, nil
}

func (w *Worker) use(shard ident.ShardID, cut, index uint64) (*Pin, *kvpb.ErrorDetail) {
	p := w.renew(shard, cut)
	if p == nil || p.index != index {
		return nil, w.service.noPin(shard)
	}
	return p, nil
}

// renew extends the lifetime of a pin, and returns the pin. It returns nil if no pin matches the given shard and cut
// ID.
func (w *Worker) renew(shard ident.ShardID, cut uint64) *Pin {
	c := &w.service.config
	for _, p := range w.pins {
		if p.cut == cut && p.shard == shard {
			p.untilMs = c.Elapsed() + uint64(c.PinLifetime.Milliseconds())
			return p
		}
	}
	return nil
}

// keep adds a shard's finished pin to w.pins, where a backup can find and read it.
func (w *Worker) keep(p *Pin, now uint64) {
	p.untilMs = now + uint64(w.service.config.PinLifetime.Milliseconds())
	w.pins = append(w.pins, p)
	w.service.metrics.held.Inc()
}

// Tick ends the attempts that have timed out, and releases expired pins. If the disk is almost full, it releases
// all pins (B5).
func (w *Worker) Tick() {
	w.tickSnapshots()
	if len(w.attempts)+len(w.pins) == 0 {
		return
	}
	s, now := w.service, w.service.config.Elapsed()
	for _, a := range slices.Clone(w.attempts) {
		if d := a.check(now); d != nil {
			a.end(d)
		}
	}
	cause, lost := "expired", w.dropPins(func(p *Pin) bool { return p.untilMs <= now })
	if lost == 0 && s.config.DiskLow() {
		cause, lost = "disk_low", w.dropPins(func(*Pin) bool { return true })
	}
	if lost > 0 {
		s.metrics.lost.WithLabelValues(cause).Add(float64(lost))
		s.config.Log.Warn("dropped the pins of a cut; a backup that still reads them starts over", "cause", cause, "shards", lost)
	}
}

// dropPins releases the finished pins that match, and returns their number. Reads in progress still
// complete, because they hold their own reference to the fixed view.
func (w *Worker) dropPins(match func(*Pin) bool) (dropped int) {
	w.pins = slices.DeleteFunc(w.pins, func(p *Pin) bool {
		if !match(p) {
			return false
		}
		dropped++
		w.release(p.view)
		return true
	})
	w.service.metrics.held.Sub(float64(dropped))
	return dropped
}

// Close releases all pins, and cancels those that are being taken. It is called when the store stops.
func (w *Worker) Close() {
	w.closeSnapshots()
	for _, a := range slices.Clone(w.attempts) {
		a.end(refusal.ShuttingDown(w.service.config.Store, a.replica.shard))
	}
	w.dropPins(func(*Pin) bool { return true })
}
