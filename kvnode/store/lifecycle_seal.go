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

// A shard's generation ends when a majority of its replicas have lost their logs. The placement driver then recovers
// the shard from the states that the replicas report. Each replica must stop for good before it reports (R19).
// Otherwise it could still help a leader to commit writes that no report includes.
//
//	sealRequest  the worker stops the replica and drops its unsent messages
//	writeSeal    the applier applies the queued entries and syncs the seal
//	sealWritten  the store reports the sealed state
//
// Sealing gives the replica a fresh ID, under which it will run next. The replica stays stopped, across restarts,
// until its shard is recovered or the recovery attempt is canceled.

// sealedReplica is a replica that is stopped because its generation has ended. The struct is immutable: to change it,
// make a copy.
type sealedReplica struct {
	row    *localpb.Replica
	state  fsm.State // zero if the replica has no data
	conf   fsm.Configuration
	tail   logTail
	damage *localpb.Damage
	// caughtUp is set once the replica has reached the next generation's base by fetching missing entries. Such a
	// replica starts late, and has probably missed the first election. So it campaigns when it starts.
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
			row.Peer = l.reserved.Peer // reuse the reserved ID, since Raft has never used it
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
	tail    logTail
}

// handle stops the replica permanently.
func (e *sealRequest) handle(w *worker) {
	h := e.replica
	// If the replica has already left the worker, the store is discarding the replica, and no seal is needed.
	if w.replicas[h.shard] != h {
		return
	}
	w.submitCommitted(h) // Apply the committed entries first, because only a forced recovery uses others.
	after, entries := h.raft.Unapplied()
	e.tail = logTail{after, slices.Clone(entries)}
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
		if l.running == h { // do nothing if a new handle has already replaced h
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
	h.settling.end()
	w.txns.closeReplica(h, why)
	w.admission.closeReplica(h, why)
	w.touch(h) // Collect the replica's Raft output once more, which frees any snapshot that was received but not installed.
}

// writeSeal is the applier's task that persists a seal, after the replica's queued entries have been applied. Syncing
// the seal also makes the applied entries durable, so a crash cannot undo the state that the store reports next.
type writeSeal sealRequest

func (e *writeSeal) execute(a *applier) bool {
	h := e.replica
	d := &sealedReplica{row: e.row, state: h.machine.State(), conf: h.machine.Configuration(), damage: e.damage}
	d.row.Space = uint32(h.machine.Space())
	h.release()
	d.setTail(e.tail)
	err := a.commit(true, func(b engine.Batch) error {
		localspace.PutReplica(b, d.row)
		if len(d.tail.entries) == 0 {
			return a.store.loadTail(d) // A canceled attempt may have emptied the log.
		}
		localspace.PutSealedTail(b, d.shard(), d.tail.encode())
		return nil
	})
	if err != nil {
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

// unseal restarts a sealed replica after its recovery attempt was canceled. The replica rejoins its group with a new
// ID and an empty log. A replica without data does not start, but only keeps its reserved ID (phaseReserved).
func (s *Store) unseal(l *lifecycle, attempt uint64) {
	d := l.sealed
	if d == nil || d.row.Seal.GetAttempt() > attempt {
		return
	}
	row := proto.CloneOf(d.row)
	if generation := row.Seal.Generation; generation > 1 && d.state.Generation < generation {
		// The canceled seal ended generation N, but this replica's data is from an older generation. Removing the
		// seal would let the replica run in that older generation again. So change the seal to end generation N-1.
		// The replica can then still start generation N later.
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
	// If the applied state is corrupt, treat the replica as empty, and note that it may have lost data.
	if errors.Is(err, engine.ErrDamaged) {
		d.state = fsm.State{Generation: row.Seal.GetGeneration()}
		d.damage = &localpb.Damage{PowerLost: damage.GetPowerLost(), Suspect: "its applied state is unreadable: " + err.Error()}
		return d, nil
	}
	if err != nil {
		return nil, err
	}
	return d, s.loadTail(d)
}
