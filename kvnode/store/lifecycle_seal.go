package store

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// When a shard loses a majority of its replica IDs, its generation ends. Each replica is stopped permanently before
// it reports its state (R19). Otherwise a later Raft response of the replica could let a leader acknowledge writes
// that no report includes.
//
//	sealRequest  the worker stops the replica and drops its unsent messages
//	writeSeal    the applier applies the queued entries and syncs the seal
//	sealWritten  the store reports the sealed state
//
// A sealed replica has a new ID that Raft has never used. The replica stays stopped, across restarts, until its shard
// is recovered or the recovery attempt is canceled.

// sealedReplica is a replica that is stopped because its generation has ended. A value is immutable: each change
// creates a new value.
type sealedReplica struct {
	row    *localpb.Replica
	state  fsm.State // zero if the replica has no data
	conf   fsm.Configuration
	damage *localpb.Damage
	// caughtUp says that the replica had to fetch entries before it could start the next generation. It has then
	// probably missed that generation's first election.
	caughtUp bool
}

func (d *sealedReplica) shard() ident.ShardID { return ident.ShardID(d.row.Shard.Id) }

// seal ends the given generation and all earlier generations of a shard on this store.
func (s *Store) seal(l *lifecycle, promised *metapb.Shard, generation uint32, attempt uint64) {
	seal := &localpb.Seal{Generation: generation, Attempt: attempt}
	switch d, h := l.sealed, l.running; {
	case h != nil:
		if h.row.Generation > generation {
			return // the instruction is outdated
		}
		s.become(l, phaseSealing)
		s.workerOf(l.shard).inbox.post(&sealRequest{replica: h, row: &localpb.Replica{
			Shard: proto.CloneOf(promised), Peer: uint64(s.newReplicaID()), State: localpb.ReplicaState_REPLICA_STATE_SEALED, Seal: seal,
		}})
	case d != nil:
		if attempt <= d.row.Seal.GetAttempt() || generation < d.row.Seal.GetGeneration() {
			return // the instruction was already carried out, or is outdated
		}
		next := *d
		next.row = proto.CloneOf(d.row)
		seal.MaxTerm = d.row.Seal.GetMaxTerm()
		next.row.Seal = seal
		s.recordSeal(l, &next)
	default:
		row := &localpb.Replica{Shard: proto.CloneOf(promised)}
		if l.reserved != nil {
			row.Peer = l.reserved.Peer // Raft has never used the reserved ID
		} else {
			row.Peer = uint64(s.newReplicaID())
		}
		row.State, row.Seal = localpb.ReplicaState_REPLICA_STATE_SEALED, seal
		s.recordSeal(l, &sealedReplica{row: row})
	}
}

// recordSeal writes the seal of a replica that is not running.
func (s *Store) recordSeal(l *lifecycle, d *sealedReplica) {
	s.become(l, phaseSealing)
	s.recorder.records.post(record{
		sync: true, worker: s.workerOf(d.shard()), done: sealWritten{sealed: d},
		write: func(_ *recorder, b engine.Batch) { localspace.PutReplica(b, d.row) },
	})
}

// sealRequest asks the worker to stop a running replica for sealing.
type sealRequest struct {
	replica *replicaHandle
	row     *localpb.Replica
	damage  *localpb.Damage
}

// handle stops the replica permanently.
func (e *sealRequest) handle(w *worker) {
	h := e.replica
	if w.replicas[h.shard] != h { // the replica is being discarded
		return
	}
	w.submitCommitted(h) // Apply the committed entries first, because a recovery keeps only what some replica has applied.
	e.damage = h.damage
	e.row.Seal.MaxTerm = max(h.maxVote, h.raft.Term())
	w.retire(h, refused(kvpb.Reason_REASON_NO_SHARD, h.shard, "shard %v is being recovered", h.shard))
	w.applier.jobs.post(job{task: (*writeSeal)(e)})
}

// retire removes a replica from the worker and drops its unsent messages.
func (w *worker) retire(h *replicaHandle, why *kvpb.ErrorDetail) {
	delete(w.replicas, h.shard)
	h.endReads()
	h.raft.Spilling().Clear()
	w.byShard = without(w.byShard, h)
	w.store.update(h.shard, func(l *lifecycle) {
		if l.running == h { // otherwise a new handle has already replaced this handle
			l.running = nil
		}
	})
	w.out.Drop(h.raft)
	w.out.Reads = slices.DeleteFunc(w.out.Reads, func(q *shard.Read) bool {
		r := q.Owner.(*Request)
		if r.replica == h {
			r.refuse(why)
		}
		return r.replica == h
	})
	for _, j := range w.drainQueue(h) {
		j.run.Abandon()
		switch t := j.task.(type) {
		case installSnapshot:
			w.discardSnapshot(t.staged)
		case *evictionStep:
			t.request.refuse(why)
		}
	}
	h.raft.Retire(why)
	w.txns.closeReplica(h, why)
	w.touch(h) // Collect the replica's output once more, which releases any staged snapshot.
}

// writeSeal is the applier's task that persists a seal, after the replica's queued entries have been applied. Syncing
// the seal also makes the applied entries durable, so a crash cannot undo the state that the store reports next.
type writeSeal sealRequest

func (e *writeSeal) execute(a *applier) bool {
	h := e.replica
	d := &sealedReplica{row: e.row, state: h.machine.State(), conf: h.machine.Configuration(), damage: e.damage}
	d.row.Space = uint32(h.machine.Space())
	h.release()
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	localspace.PutReplica(b, d.row)
	if err := a.store.config.Engine.Commit(b, true); err != nil {
		a.store.fault("seal a replica", err)
		return false
	}
	a.worker.inbox.post(sealWritten{sealed: d, former: h.raft})
	return true
}

func (e *writeSeal) abandon() { e.replica.release() }

// release closes the replica's views of the engine.
func (h *replicaHandle) release() {
	h.machine.Close()
	h.view.Release()
}

// sealWritten reports that a seal is durable.
type sealWritten struct {
	sealed *sealedReplica
	former *shard.Replica // the stopped Raft replica; nil if none was running
}

func (e sealWritten) handle(w *worker) {
	id := e.sealed.shard()
	phaseReached{id, phaseSealed, reported{sealed: e.sealed}}.handle(w)
	if e.former != nil {
		w.dropLog(e.former)
	}
	w.store.log.Info("sealed a replica", "shard", id, "generation", e.sealed.row.Seal.Generation, "attempt", e.sealed.row.Seal.Attempt,
		"applied", e.sealed.state.Applied.Index)
}

// unseal restarts a sealed replica after the recovery attempt that sealed it was canceled. The replica rejoins as it
// would after losing its log. If it has no data, it returns to phaseReserved.
func (s *Store) unseal(l *lifecycle, attempt uint64) {
	d := l.sealed
	if d == nil || d.row.Seal.GetAttempt() > attempt {
		return
	}
	row := proto.CloneOf(d.row)
	if generation := row.Seal.Generation; generation > 1 && d.state.Generation < generation {
		// The replica never started the generation whose seal is lifted. The replica may now start that generation,
		// but earlier generations stay sealed.
		row.Seal.Generation--
		next := *d
		next.row = row
		s.recordSeal(l, &next)
		return
	}
	row.Seal = nil
	if row.Space == 0 {
		row.State = localpb.ReplicaState_REPLICA_STATE_RESERVED
		l.sealed = nil
		s.recordReserved(l, row)
		return
	}
	row.State = localpb.ReplicaState_REPLICA_STATE_RUNNING
	row.Shard.Generation = d.state.Generation
	s.beginForming(&creation{
		row: row.Shard, catalogue: row, conf: d.conf, state: d.state, space: engine.Space(row.Space), damage: d.damage,
		maxVote:      d.row.Seal.MaxTerm,
		rejoinReason: fmt.Sprintf("it was sealed in attempt %d, which was canceled", d.row.Seal.Attempt),
	})
}

// loadSealed reads the state of a replica that an earlier boot sealed.
func (s *Store) loadSealed(row *localpb.Replica, damage *localpb.Damage) (*sealedReplica, error) {
	d := &sealedReplica{row: row, damage: damage}
	if row.Space == 0 {
		return d, nil
	}
	view, err := s.config.Engine.View(engine.Space(row.Space))
	if err != nil {
		return nil, err
	}
	defer view.Release()
	d.state, d.conf, err = fsm.Load(view)
	// Treat an unreadable state as possible data loss, as resumedState does for a running replica.
	if errors.Is(err, engine.ErrDamaged) {
		d.state = fsm.State{Generation: row.Seal.GetGeneration()}
		d.damage = &localpb.Damage{PowerLost: damage.GetPowerLost(), Suspect: "its applied state is unreadable: " + err.Error()}
		return d, nil
	}
	return d, err
}
