package store

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// The placement driver moves replicas with instructions (R23). On the target store,
// Create makes an empty replica, which the leader then adds to the group. On the source
// store, Discard drops the replica in steps, and a crash may follow any of them:
//
//	discard      the worker stops the replica
//	dropRunning  the applier deletes its row in one synced batch, and then its space;
//	             a start drops any space without a row
//	dropped      the worker frees its log, and the store stops reporting it
//
// A sealed replica is dropped the same way, without the first step.

// create makes an empty replica that is in no configuration. Its ID is in the catalogue before
// it is reported. A replica of an earlier generation is dropped first.
func (s *Store) create(l *lifecycle, promised *metapb.Shard) {
	switch h, d := l.running, l.sealed; {
	case h != nil && h.row.Generation < promised.Generation:
		s.workerOf(l.shard).inbox.post(discard{l.shard, h.raft.Identity().Peer})
	case d != nil && d.row.Seal.GetGeneration() < promised.Generation:
		s.removeSealed(l)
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

// discard starts to drop a replica if its ID matches and the shard no longer lists this store.
func (s *Store) discard(l *lifecycle, instr *pdpb.Order, peer ident.PeerID) {
	id := l.shard
	if slices.Contains(instr.Shard.Stores, uint64(s.config.Store)) {
		s.log.Error("Discard instruction ignored: the shard still lists this store", "shard", id, "replica", peer)
		return
	}
	switch {
	case l.reserved != nil && ident.PeerID(l.reserved.Peer) == peer:
		s.removeReserved(l)
	case l.phase == phaseSealed && ident.PeerID(l.sealed.row.Peer) == peer:
		s.removeSealed(l)
	default:
		s.workerOf(id).inbox.post(discard{id, peer})
	}
}

// removeSealed starts to drop a sealed replica whose shard continued without it.
func (s *Store) removeSealed(l *lifecycle) {
	s.become(l, phaseDropping)
	s.setRequest(l, nil)
	s.workerOf(l.shard).applier.jobs.post(job{task: dropSealed{l.sealed}})
}

// removeReserved deletes a replica ID that never acted.
func (s *Store) removeReserved(l *lifecycle) {
	s.become(l, phaseDropping)
	l.reserved = nil
	s.recorder.records.post(record{
		sync: true, worker: s.workerOf(l.shard), done: phaseReached{shard: l.shard, phase: phaseAbsent},
		write: func(_ *recorder, b engine.Batch) { dropReplica(b, l.shard) },
	})
}

type discard struct {
	id   ident.ShardID
	peer ident.PeerID
}

// handle stops the replica and abandons its queued jobs. It does nothing during a snapshot
// install or while the log is stuck; the instruction is repeated.
func (e discard) handle(w *worker) {
	h := w.replicas[e.id]
	if h == nil || h.raft.Identity().Peer != e.peer || h.raft.Switching() || w.logs.stuck {
		return
	}
	w.store.log.Info("replica discarded", "shard", e.id, "replica", e.peer, "applied", h.appliedIndex.Load())
	w.store.update(e.id, func(l *lifecycle) { w.store.become(l, phaseDropping) })
	h.raft.Retire(w.store.noReplica(e.id))
	w.touch(h) // to release a staged snapshot
	h.raft.Spilling().Clear()
	delete(w.replicas, e.id)
	w.byShard = without(w.byShard, h)
	abandon(w.eviction.refuseSteps(w.drainQueue(h)))
	w.txns.closeReplica(h, w.store.noReplica(e.id))
	w.applier.jobs.post(job{task: dropRunning{h}})
}

func without(list []*replicaHandle, h *replicaHandle) []*replicaHandle {
	return slices.DeleteFunc(list, func(each *replicaHandle) bool { return each == h })
}

// dropRunning deletes a replica that its worker has stopped.
type dropRunning struct{ replica *replicaHandle }

func (t dropRunning) execute(a *applier) bool {
	if err := a.dropSpace(t.replica); err != nil {
		a.store.fault("drop a discarded replica", err)
		return false
	}
	a.worker.inbox.post(dropped(t))
	return true
}

func (a *applier) dropSpace(h *replicaHandle) error {
	if err := a.deleteRow(h.shard); err != nil {
		return err
	}
	space := h.machine.Space()
	h.machine.Close()
	// Reads that retained the state finish on it.
	return a.store.config.Engine.DropSpace(space)
}

// deleteRow removes a replica and its records from the catalogue.
func (a *applier) deleteRow(id ident.ShardID) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	dropReplica(b, id)
	dropDamage(b, id)
	dropSuspension(b, id)
	return a.store.config.Engine.Commit(b, true)
}

// dropSealed deletes a sealed replica. One without data has no space.
type dropSealed struct{ *sealedReplica }

func (d dropSealed) execute(a *applier) bool {
	err := a.deleteRow(d.shard())
	if space := engine.Space(d.row.Space); err == nil && space != 0 {
		err = a.store.config.Engine.DropSpace(space)
	}
	if err != nil {
		a.store.fault("drop a sealed replica", err)
		return false
	}
	a.store.log.Info("sealed replica discarded", "shard", d.shard(), "applied", d.state.Applied.Index)
	a.worker.inbox.post(phaseReached{shard: d.shard(), phase: phaseAbsent})
	return true
}

// dropped reports that the replica is removed from the catalogue.
type dropped struct{ replica *replicaHandle }

func (e dropped) handle(w *worker) {
	id := e.replica.raft.Identity()
	phaseReached{shard: id.Shard, phase: phaseAbsent}.handle(w)
	e.replica.view.Release()
	w.logs.tombstones = append(w.logs.tombstones, tombstone(id))
}

func (e dropped) abandon() { e.replica.view.Release() }

// writeTombstones frees the logs of dropped replicas. If the files are full, a later turn
// retries.
func (w *worker) writeTombstones() {
	if len(w.logs.tombstones) > 0 && len(w.out.Frames) == 0 && w.logs.write(w.logs.tombstones) == nil {
		w.logs.tombstones = nil
	}
}
