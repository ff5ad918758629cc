package store

import (
	"errors"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// suspension says why a replica's copy of the data is not trusted (R45). It is immutable.
//
// The replica's log is intact, so the replica goes on voting and acknowledging entries, and its group keeps its
// majority. The replica gives up its leadership and refuses requests until the copy is replaced.
type suspension struct {
	// space holds the replica's untrusted data. The suspension ends once the replica has good data in another space.
	space  engine.Space
	reason string
	// differs says what is wrong with the replica's data. If true, the data may differ from that of the other
	// replicas, although its checksums are valid. If false, parts of the data are unreadable, but the rest is
	// correct.
	differs bool
	// rebuild is true if the store may replace the untrusted data with a snapshot. If the replica was suspended for
	// differing from the other replicas, only an administrator can allow that. Until then, the data is preserved as
	// evidence.
	rebuild bool
}

// workerRepairs takes one worker's replicas out of service when their data is not trusted, and rebuilds them.
type workerRepairs struct {
	feature
	// byShard has the repairs in progress. A repair outlasts its replicaHandle, because a replica gets a new handle
	// when it restarts or is sealed.
	byShard map[ident.ShardID]*repair
}

// suspended reports whether the replica's data is not trusted. Only the replica's worker may call it.
func (h *replicaHandle) suspended() bool { return h.repair != nil }

// noteDamagedSpace suspends the replica that uses the given space, if the error says that the data is damaged. It
// does nothing if no replica uses the space any more. Any goroutine may call it.
func (s *Store) noteDamagedSpace(space engine.Space, err error) {
	if !errors.Is(err, engine.ErrDamaged) {
		return
	}
	for _, w := range s.workers {
		w.inbox.post(damageFound{space, err})
	}
}

// damageFound reports that a read of a space has failed.
type damageFound struct {
	space engine.Space
	err   error
}

func (e damageFound) handle(w *worker) {
	for _, h := range w.byShard {
		if h.view.Space() == e.space && !h.suspended() {
			w.repairs.suspend(h, suspension{space: e.space, reason: e.err.Error(), rebuild: true})
		}
	}
}

// obey carries out the placement driver's instruction to suspend a replica.
func (wr *workerRepairs) obey(h *replicaHandle, instr *pdpb.Suspend) {
	s := suspension{space: h.view.Space(), reason: instr.Reason, differs: true, rebuild: instr.Rebuild}
	done := h.suspended() && h.repair.differs && (h.repair.rebuild || !s.rebuild)
	if done || engine.Space(instr.Copy) != s.space {
		return
	}
	s.rebuild = s.rebuild || (h.suspended() && h.repair.rebuild)
	wr.suspend(h, s)
	wr.worker.applier.jobs.post(job{task: recordSuspension{h, s}})
}

func (wr *workerRepairs) suspend(h *replicaHandle, s suspension) {
	wr.store.log.Error("replica suspended", "shard", h.shard, "cause", s.reason, "rebuild", s.rebuild)
	if !h.suspended() {
		wr.store.metrics.repairs.suspended.Inc()
		h.repair = &repair{}
		wr.byShard[h.shard] = h.repair
	}
	h.repair.suspension = s
	wr.worker.eligibility.update(h)
	h.publishStatus()
	wr.worker.wake(h)
	wr.store.changed()
}

// attach carries a suspension over to a replica's new replicaHandle. If good data has replaced the untrusted data,
// attach ends the suspension instead.
func (wr *workerRepairs) attach(h *replicaHandle) {
	r := wr.byShard[h.shard]
	switch {
	case r == nil:
	case r.space == h.view.Space():
		r.attempt = nil
		h.repair = r
	// An empty replica stays suspended (R74). It has dropped its untrusted data to make room for a snapshot, but has
	// not received the snapshot yet.
	case h.appliedIndex.Load() == 0:
		*r = repair{suspension: suspension{space: h.view.Space(), reason: r.reason, rebuild: true}}
		h.repair = r
	default:
		delete(wr.byShard, h.shard)
		wr.store.metrics.repairs.rebuilt.Inc()
		wr.store.log.Info("replica rebuilt from a good copy", "shard", h.shard, "at", h.appliedIndex.Load())
	}
}

// checkSuspended refuses a request to a suspended replica, so that the router tries another replica.
//
// The exception is a leader whose data is partly unreadable. It serves the readable part for as long as it leads,
// because there may be no other replica that can take over.
func (h *replicaHandle) checkSuspended() *kvpb.ErrorDetail {
	if !h.suspended() || (h.raft.Leads() && !h.repair.differs && !h.isFrozen()) {
		return nil
	}
	return h.ifLeading(h.suspendedRefusal(h.repair.reason))
}

// suspendedRefusal returns the error of a replica whose data is not trusted. The error makes the router try another
// replica. Any goroutine may call this method.
func (h *replicaHandle) suspendedRefusal(reason string) *kvpb.ErrorDetail {
	store := h.status.Load().Peer.Store()
	d := refused(kvpb.Reason_REASON_NOT_LEADER, h.shard,
		"the replica of shard %v on store %v is suspended: %s; see miructl cluster health", h.shard, store, reason)
	d.Store = uint64(store)
	return d
}

// maySendSnapshot reports whether the replica's data may be sent to another store. Data that may be wrong despite
// valid checksums must not be sent. Data with bad checksums needs no check here, because sending it fails anyway.
func (h *replicaHandle) maySendSnapshot() bool { return !h.suspended() || !h.repair.differs }
