package store

import (
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard"
)

// measureBacklog exports what admission is meant to bound: the work that a shard applies from a write's admission until that
// write is done. It is counted afterwards, so it also shows wrong estimates and commands that are too long.
func (a *workerAdmission) measureBacklog(h *replicaHandle, run *shard.Apply) {
	var most work.Units
	applied := &h.admission.applied
	for _, bound := range run.Bound {
		for _, p := range bound.Proposals {
			cost, since := p.Cost.Work, *applied
			if r, ok := p.Owner.(*Request); ok && r.isAdmitted() && r.wait == nil { // A wait for a lock is not in the log.
				cost, since = r.appliedWork(), r.ticket.appliedBefore
			}
			*applied += cost
			most = max(most, *applied-since)
		}
	}
	if most >= work.Millisecond {
		a.store.metrics.backlog.Observe(most.Requests())
	}
}
