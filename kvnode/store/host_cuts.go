package store

import (
	"errors"

	"github.com/miruvor/miruvor/kvnode/store/cuts"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// isOfCut reports whether the request takes or reads a cut. PinPage and PinGet read one shard's part of the cut.
func (r *Request) isOfCut() bool {
	switch r.Call.Call.(type) {
	case *kvpb.Request_CutStep, *kvpb.Request_PinPage, *kvpb.Request_PinGet:
		return true
	}
	return false
}

// handleCutRequest handles a request that takes or reads a pin. The handle is nil if this store has no
// replica of the shard.
func (w *worker) handleCutRequest(h *replicaHandle, r *Request, now uint64) {
	if ask := r.Call.GetPinPage(); ask != nil {
		w.readPin(r, ask.Owner, ask.Cut, ask.Index)
		return
	}
	if ask := r.Call.GetPinGet(); ask != nil {
		w.readPin(r, ask.Owner, ask.Cut, ask.Index)
		return
	}
	var replica *cuts.Replica
	if h != nil {
		replica = h.cuts
	}
	switch r.Call.GetCutStep().GetStep() {
	case kvpb.CutStep_CUT_STEP_PIN, kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN, kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE:
		r.pinning = h
	default:
	}
	w.cuts.Step(r.shard(), replica, cutStep{requestHost{r}, w, h, now}, r.Call.GetCutStep())
}

// cutStep is a router's request for one step in taking a pin. It implements cuts.Request.
type cutStep struct {
	requestHost
	worker  *worker
	replica *replicaHandle // nil if this store has no replica of the shard
	nowMs   uint64
}

func (s cutStep) Admit() *kvpb.ErrorDetail {
	if d := s.worker.admit(s.replica, s.request, s.nowMs); d != nil {
		return d
	}
	return s.replica.raft.CheckLeading()
}

// RespondIfLeader uses [termChecks], so that a cut wakes no quiesced group (B24).
func (s cutStep) RespondIfLeader(response *kvpb.Response) {
	s.request.found = response
	checks := &s.worker.termChecks
	checks.queued = append(checks.queued, unconfirmedPin{s.request, s.replica, s.replica.raft.Term()})
}

// unconfirmedPin is the [termWaiter] of the last step of a cut.
type unconfirmedPin struct {
	request *Request
	replica *replicaHandle
	// term is the one in which the leader found its log unchanged. Leading a later term proves nothing, because
	// another leader may have accepted writes in between.
	term uint64
}

func (p unconfirmedPin) eachReplica(_ *worker, visit func(*replicaHandle)) { visit(p.replica) }

func (p unconfirmedPin) resume(w *worker) {
	switch r, h := p.request, p.replica; {
	case w.replicas[h.shard] != h || h.raft.Term() != p.term:
		r.refuse(r.deposed())
	case h.confirmation.holds:
		r.respond(r.found)
	default:
		// Fall back on a ReadIndex round, which also works while the members change. Lapsed forces the round even
		// under a read lease, because nothing on this path checks whether the lease has expired.
		r.read = shard.Read{Done: readFailed, Owner: r, Lapsed: true}
		h.raft.Read(&r.read)
		w.touch(h)
	}
}

func (p unconfirmedPin) abandon() { p.request.refuse(p.request.store.shuttingDown(p.replica.shard)) }

func (rh *replicaHost) HoldHistory() { rh.replica.feed.Hold() }

func (rh *replicaHost) Drain(done func(*kvpb.ErrorDetail)) (end func()) {
	d := rh.worker.drains.begin(rh.replica, done)
	return func() { rh.worker.drains.end(d) }
}

func (rh *replicaHost) PauseWrites() { rh.replica.raft.PauseWrites() }

func (rh *replicaHost) ResumeWrites() {
	rh.replica.raft.ResumeWrites()
	if rh.runs() {
		rh.worker.touchUnlessIdle(rh.replica)
	}
}

func (rh *replicaHost) AppliedAll() (index uint64, all bool) { return rh.replica.raft.AppliedAll() }

func (rh *replicaHost) TakePin(needsHistory bool, done func(*cuts.Pin, error)) {
	rh.OnApplier(func(e engine.Engine, m *fsm.Machine) (*cuts.Pin, error) { return cuts.Take(e, m, needsHistory) }, done)
}

func (rh *replicaHost) OnApplier(take cuts.TakeFunc, done func(*cuts.Pin, error)) {
	rh.worker.queueJob(job{replica: rh.replica, task: takePin{rh.replica, take, done}})
}

// takePin is the applier's task that takes a pin.
type takePin struct {
	replica *replicaHandle
	take    cuts.TakeFunc
	done    func(*cuts.Pin, error)
}

func (t takePin) execute(a *applier) bool {
	pin, err := t.take(a.store.config.Engine, t.replica.machine)
	a.worker.inbox.post(pinTaken{pin, err, t.done})
	return true
}

// pinTaken is the event that brings a shard's pin, or the error, from the applier to the worker.
type pinTaken struct {
	pin  *cuts.Pin
	err  error
	done func(*cuts.Pin, error)
}

func (e pinTaken) handle(*worker) { e.done(e.pin, e.err) }

func (e pinTaken) abandon() {
	if e.err == nil {
		e.pin.FixedView().Release()
	}
}

// dropPin is the task that releases the fixed view of a pin. It runs on the applier, because releasing may wait for the
// engine.
type dropPin struct{ view engine.FixedView }

func (t dropPin) execute(*applier) bool {
	t.abandon()
	return true
}

func (t dropPin) abandon() { t.view.Release() }

// readPin passes a read of a pin to a reader goroutine.
func (w *worker) readPin(r *Request, owner, cut, index uint64) {
	if !isReadOfPin(r.Call) {
		r.refuse(refused(kvpb.Reason_REASON_INVALID_ARGUMENT, r.shard(), "the read of a cut names no range, no key, and no op that only reads"))
		return
	}
	switch pin, d := w.cuts.Use(r.shard(), owner, cut, index); {
	case d != nil:
		r.refuse(d)
	default:
		r.pin, r.worksFor = pin, w.replicas[r.shard()]
		r.addPinsToPage()
		w.confirmed = append(w.confirmed, r)
	}
}

func isReadOfPin(call *kvpb.Request) bool {
	get := call.GetPinGet().GetGet()
	switch code := collection.CodeOf(get.GetOp()); {
	case get == nil:
		ask := call.GetPinPage()
		return ask.GetPage() != nil || ask.GetChangedAfter() != nil || len(ask.GetCountedNamespace()) > 0
	case len(get.Op) > 0:
		return code.Known() && !code.Writes()
	}
	return command.CheckKey(get.Key) == nil && !get.WithHead && !get.WithChunks
}

// readsSnapshot reports whether the request reads the pin of a client's snapshot.
func (r *Request) readsSnapshot() bool {
	return r.Call.GetPinPage().GetOwner() != 0 || r.Call.GetPinGet().GetOwner() != 0
}

// readPinPage reads a page from a pin. It runs on a reader goroutine.
func (r *Request) readPinPage() {
	if r.merged != nil {
		if page := r.readMergedPage(r.Call.GetPinPage().Page); page != nil {
			r.respond(&kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: page}})
		}
		return
	}
	var page *kvpb.ScanPageResponse
	var err error
	switch ask := r.Call.GetPinPage(); {
	case ask.Page != nil:
		page, err = r.readPage(r.pin.FixedView(), ask.Page, readTime{shard: r.pin.TimeMs(), leader: r.pin.TimeMs()})
	case len(ask.CountedNamespace) > 0:
		page = &kvpb.ScanPageResponse{}
		page.Counters, err = fsm.ReadCounters(r.pin.FixedView(), &kvpb.CountersRequest{Namespaces: [][]byte{ask.CountedNamespace}})
	default:
		page, err = r.pin.ReadChanged(ask.ChangedAfter, func(bytes int) bool {
			r.countRow(nil)
			return r.reserveReply(recordOverhead + bytes)
		})
	}
	if errors.Is(err, errReplyBudgetFull) || errors.Is(err, fsm.ErrNoRoom) {
		r.awaitReservation()
		return
	}
	r.releaseView()
	if err != nil {
		r.respond(r.failedRead(err))
		return
	}
	r.respond(&kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: page}})
}
