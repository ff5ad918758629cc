package store

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/coverage"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// The placement driver moves replicas with instructions (R23). On the target store, Create makes an empty replica,
// which the leader then adds to the group. On the source store, Discard drops the replica in steps, and a crash may
// follow any of them:
//
//	discard      the worker stops the replica
//	dropRunning  the applier deletes the store's record of the replica in one synced batch,
//	             and then the replica's space, unless the data must be kept (R63)
//	dropped      the worker frees the replica's log, and the store stops reporting the replica
//
// If a crash leaves a space without a record, the next start drops that space. A sealed replica is dropped in the
// same steps, without the first.

// create makes an empty replica, which the leader can later add to the Raft group. The replica's ID is persisted
// before the placement driver hears of the replica.
//
// The store may still have an old replica of the shard: one from an earlier generation, or one that never started. In
// that case this call only removes the old replica. The driver then repeats its instruction.
func (s *Store) create(l *lifecycle, promised *metapb.Shard) {
	others := coverage.Others{Shard: proto.CloneOf(promised)}
	switch h, d := l.running, l.sealed; {
	case h != nil && h.row.Generation < promised.Generation:
		s.workerOf(l.shard).inbox.post(discard{l.shard, h.raft.Identity().Peer, others})
	case d != nil && d.row.Seal.GetGeneration() < promised.Generation:
		s.removeSealed(l, others)
	case l.reserved != nil:
		s.removeReserved(l)
	case l.phase == phaseAbsent:
		s.createEmpty(promised)
	}
}

func (s *Store) createEmpty(promised *metapb.Shard) {
	row := proto.CloneOf(promised)
	s.beginForming(&creation{
		row: row, writeState: true,
		catalogue: &localpb.Replica{Shard: row, Peer: uint64(s.newReplicaID()), State: localpb.ReplicaState_REPLICA_STATE_RUNNING},
		state:     fsm.State{Generation: promised.Generation},
	})
}

// discard starts to drop the replica with the given ID, as the placement driver has instructed. It ignores the
// instruction if instr.Shard still assigns the shard to this store.
func (s *Store) discard(l *lifecycle, instr *pdpb.Order, peer ident.PeerID) {
	id := l.shard
	if slices.Contains(instr.Shard.Stores, uint64(s.config.Store)) {
		s.log.Error("Discard instruction ignored: the shard still lists this store", "shard", id, "replica", peer)
		return
	}
	others := coverage.Others{Shard: proto.CloneOf(instr.Shard), Index: instr.GetDiscard().GetHeldIndex()}
	// HeldIndex is the log index up to which other replicas hold the shard's writes. A placement driver of an older
	// release omits the field. In that case, assume that the other replicas hold all writes of the generation (R23).
	if instr.GetDiscard().HeldIndex == nil {
		others.Index = math.MaxUint64
	}
	switch {
	case l.reserved != nil && ident.PeerID(l.reserved.Peer) == peer:
		s.removeReserved(l)
	case l.phase == phaseSealed && ident.PeerID(l.sealed.row.Peer) == peer:
		s.removeSealed(l, others)
	default:
		s.workerOf(id).inbox.post(discard{id, peer, others})
	}
}

// removeSealed starts to drop a sealed replica whose shard continued without it.
func (s *Store) removeSealed(l *lifecycle, others coverage.Others) {
	s.become(l, phaseDropping)
	s.setRequest(l, nil)
	s.workerOf(l.shard).applier.jobs.post(job{task: dropSealed{l.sealed, others}})
}

// removeReserved deletes a reserved replica ID that Raft has never used.
func (s *Store) removeReserved(l *lifecycle) {
	s.become(l, phaseDropping)
	l.reserved = nil
	s.recorder.records.post(record{
		sync: true, worker: s.workerOf(l.shard), done: phaseReached{shard: l.shard, phase: phaseAbsent},
		write: func(_ *recorder, b engine.Batch) { localspace.DropReplica(b, l.shard) },
	})
}

type discard struct {
	id     ident.ShardID
	peer   ident.PeerID
	others coverage.Others
}

// handle stops the replica, and drops the work that the replica has queued for the applier. If a snapshot is being
// installed or the log cannot be written, handle does nothing, and the placement driver repeats the instruction
// later.
func (e discard) handle(w *worker) {
	h := w.replicas[e.id]
	if h == nil || h.raft.Identity().Peer != e.peer || h.raft.Switching() || w.logs.stuck {
		return
	}
	w.store.log.Info("replica discarded", "shard", e.id, "replica", e.peer, "applied", h.appliedIndex.Load())
	w.store.update(e.id, func(l *lifecycle) { w.store.become(l, phaseDropping) })
	h.raft.Retire(w.store.noReplica(e.id))
	h.settling.end()
	w.touch(h) // Collect the replica's Raft output once more, which frees any snapshot that was received but not installed.
	h.raft.Spilling().Clear()
	delete(w.replicas, e.id)
	w.byShard = without(w.byShard, h)
	abandon(w.eviction.refuseSteps(w.drainQueue(h)))
	w.txns.closeReplica(h, w.store.noReplica(e.id))
	w.admission.closeReplica(h, w.store.noReplica(e.id))
	w.applier.jobs.post(job{task: dropRunning{h, e.others}})
}

func without(list []*replicaHandle, h *replicaHandle) []*replicaHandle {
	return slices.DeleteFunc(list, func(each *replicaHandle) bool { return each == h })
}

// dropRunning is the applier's task that deletes a formerly running replica, after the worker has stopped it.
type dropRunning struct {
	replica *replicaHandle
	others  coverage.Others
}

func (t dropRunning) execute(a *applier) bool {
	if err := a.deleteRow(t.replica.shard, t.others); err != nil {
		a.store.fault("drop a discarded replica", err)
		return false
	}
	t.replica.machine.Close()
	a.worker.inbox.post(dropped{t.replica})
	return true
}

// deleteRow deletes the store's records about a replica. It also deletes the replica's data, if other replicas
// provably hold all its writes.
func (a *applier) deleteRow(id ident.ShardID, others coverage.Others) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	localspace.DropReplica(b, id)
	localspace.DropDamage(b, id)
	localspace.DropSuspension(b, id)
	return a.store.Kept.release(b, id, others)
}

type dropSealed struct {
	*sealedReplica
	others coverage.Others
}

func (d dropSealed) execute(a *applier) bool {
	if err := a.deleteRow(d.shard(), d.others); err != nil {
		a.store.fault("drop a sealed replica", err)
		return false
	}
	a.store.log.Info("sealed replica discarded", "shard", d.shard(), "applied", d.state.Applied.Index)
	a.worker.inbox.post(phaseReached{shard: d.shard(), phase: phaseAbsent})
	return true
}

// dropped tells the worker that the store's record of the replica has been deleted.
type dropped struct{ replica *replicaHandle }

func (e dropped) handle(w *worker) {
	id := e.replica.raft.Identity()
	phaseReached{shard: id.Shard, phase: phaseAbsent}.handle(w)
	e.replica.view.Release()
	w.logs.tombstones = append(w.logs.tombstones, tombstone(id))
}

func (e dropped) abandon() { e.replica.view.Release() }

// writeTombstones writes the records that mark the Raft logs of dropped replicas as deleted. If the segment files are
// full, a later turn retries.
func (w *worker) writeTombstones() {
	if len(w.logs.tombstones) > 0 && len(w.out.Frames) == 0 && w.logs.write(w.logs.tombstones) == nil {
		w.logs.tombstones = nil
	}
}
