package store

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
)

// failReplica handles an error of a replica's state machine. Damaged data stops only that state machine (R45). Any
// other error stops the store, and failReplica returns false.
func (a *applier) failReplica(h *replicaHandle, doing string, err error) bool {
	if !errors.Is(err, engine.ErrDamaged) {
		a.store.fault(doing, err)
		return false
	}
	h.machine.Stop(err)
	a.worker.inbox.post(machineStopped{h, h.machine.Space(), err})
	return true
}

// dropRuns removes a replica's runs from p, after the replica's state machine has failed. No writes of these runs have
// reached the engine batch. The entries stay in the Raft log, and are applied after the replica restarts.
func (a *applier) dropRuns(p *progress, h *replicaHandle) {
	first, end := p.runsOf(h)
	for i := first; i < end; i++ {
		if !p.jobs[i].uncounted {
			a.queued.Add(-int64(p.jobs[i].run.Bytes()))
		}
	}
	a.worker.inbox.post(runsDropped(slices.Clone(p.jobs[first:end])))
	p.jobs = slices.Delete(p.jobs, first, end)
	p.open -= end - first
	p.states = p.states[:first]
}

// runsDropped is an event that lists the committed entries which the applier has skipped because a replica's data is
// corrupt. The worker fails the requests that wait for these entries.
type runsDropped []job

func (e runsDropped) handle(w *worker) {
	abandon(e)
	w.submitBacklog()
}

func (e runsDropped) abandon() { abandon(e) }

// machineStopped tells the worker that a replica's state machine has met corrupt data. The replica applies no more
// entries until it restarts.
type machineStopped struct {
	replica *replicaHandle
	space   engine.Space
	err     error
}

func (e machineStopped) handle(w *worker) {
	h := e.replica
	if w.replicas[h.shard] != h {
		return
	}
	if !h.suspended() {
		w.repairs.suspend(h, suspension{space: e.space, reason: e.err.Error(), rebuild: true})
	}
	w.repairs.freeze(h)
	h.repair.attempt.forced = true
}

// failSplitOnDamage stops copying data for a split if the error says that data is damaged. Any other error is
// returned unchanged.
func (a *applier) failSplitOnDamage(x *split, err error) error {
	if !errors.Is(err, engine.ErrDamaged) {
		return err
	}
	return a.failSplit(x, err.Error())
}
