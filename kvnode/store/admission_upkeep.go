package store

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard/fsm"
)

// stepEnded tells the worker that a step of upkeep has been applied, or has failed.
//
// Expiry, trimming, reclaiming, eviction and flushes each take one step at a time, and begin the next when they learn that the last
// has ended. So holding back that news paces them all (R52a).
type stepEnded struct {
	replica  *replicaHandle
	proposal *fsm.Proposal
	next     event // what the step's owner does then
}

func (e stepEnded) handle(w *worker) {
	if !w.admission.holdsStep(e) {
		e.next.handle(w)
	}
}

func (e stepEnded) abandon() { abandonEvent(e.next) }

// heldStep is a step that the leader has applied, and a majority has not.
type heldStep struct {
	index uint64
	next  event
}

// holdsStep returns true if it has kept the step's next event. It then posts that event once a majority has applied the
// step, or the replica no longer leads.
func (a *workerAdmission) holdsStep(e stepEnded) bool {
	h, p := e.replica, e.proposal
	if p.Failure != nil || p.Cost.Work < pacedStepWork() || !h.raft.Leads() || a.worker.replicas[h.shard] != h {
		return false
	}
	if key := subjectOf(&p.Command); len(key) > 0 { // The tenant may have sent its last request long ago.
		a.noteNamespace(work.TenantOf(key, 0).Namespace)
	}
	index := h.raft.Applicable()
	if !a.othersAwaitMajority(h) || appliedByMajority(h) >= index {
		return false
	}
	h.admission.heldSteps = append(h.admission.heldSteps, heldStep{index, e.next})
	h.raft.SyncLag().Await(index) // Followers would otherwise apply and report late (R98).
	a.worker.touch(h)
	return true
}

// reviewSteps ends the held steps that need wait no longer.
func (a *workerAdmission) reviewSteps(h *replicaHandle) {
	switch {
	case len(h.admission.heldSteps) == 0:
	case h.raft.Leads() && a.othersAwaitMajority(h):
		a.releaseSteps(h, appliedByMajority(h))
	default:
		a.releaseSteps(h, math.MaxUint64)
	}
}

// releaseAllSteps must precede the last drain of the inbox, so that the requests of evictions are refused.
func (a *workerAdmission) releaseAllSteps() {
	for _, h := range a.worker.byShard {
		a.releaseSteps(h, math.MaxUint64)
	}
}

func (a *workerAdmission) releaseSteps(h *replicaHandle, applied uint64) {
	held, n := h.admission.heldSteps, 0
	for ; n < len(held) && held[n].index <= applied; n++ {
		a.worker.inbox.post(held[n].next)
	}
	h.admission.heldSteps = slices.Delete(held, 0, n)
}
