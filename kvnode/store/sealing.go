package store

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// When most of a shard's names are dead, its generation ends: every replica is
// stopped for good before it tells what it has (R19). What it tells would be
// worth nothing otherwise, because an answer that is still on its way may make
// others acknowledge more.
//
//	seal     the worker stops the replica and lets go of all that it would say
//	         the applier finishes the runs in its hands, and writes the seal in
//	         one synced batch, which makes the state durable too
//	sealed   the store tells
//
// A sealed replica has a fresh name that never acted. It acts under it when its
// shard is formed anew, or when the attempt was retired, and not before, however
// often the store is started.

// dormant is a sealed replica. It is never changed, only replaced.
type dormant struct {
	row    *localpb.Replica
	state  shard.State // zero if it has no data
	conf   shard.Configuration
	damage *localpb.Damage
}

func (d *dormant) shard() ident.ShardID { return ident.ShardID(d.row.Shard.Id) }

// seal ends a generation, and those before it, on this store.
func (s *Store) seal(l *lifecycle, promised *metapb.Shard, generation uint32, attempt uint64) {
	seal := &localpb.Seal{Generation: generation, Attempt: attempt}
	switch d, h := l.sealed, l.running; {
	case h != nil:
		if h.row.Generation > generation {
			return // the order is old
		}
		s.become(l, phaseSealing)
		s.workerOf(l.shard).inbox.post(&sealing{hosted: h, row: &localpb.Replica{
			Shard: proto.CloneOf(promised), Peer: uint64(s.mint()), State: localpb.ReplicaState_REPLICA_STATE_SEALED, Seal: seal,
		}})
	case d != nil:
		if attempt <= d.row.Seal.GetAttempt() || generation < d.row.Seal.GetGeneration() {
			return // done, or old
		}
		next := *d
		next.row = proto.CloneOf(d.row)
		seal.MaxTerm = d.row.Seal.GetMaxTerm()
		next.row.Seal = seal
		s.recordSeal(l, &next)
	default:
		row := &localpb.Replica{Shard: proto.CloneOf(promised)}
		if l.phase == phaseReserved {
			row.Peer = l.reserved.Peer // it has never acted
		} else {
			row.Peer = uint64(s.mint())
		}
		row.State, row.Seal = localpb.ReplicaState_REPLICA_STATE_SEALED, seal
		s.recordSeal(l, &dormant{row: row})
	}
}

// recordSeal writes the seal of a replica that does not act.
func (s *Store) recordSeal(l *lifecycle, d *dormant) {
	s.become(l, phaseSealing)
	s.recorder.records.post(record{
		sync: true, worker: s.workerOf(d.shard()), done: wasSealed{dormant: d},
		write: func(_ *recorder, b engine.Batch) { putReplica(b, d.row) },
	})
}

// sealing is a replica on its way to be sealed. It belongs to the worker and
// then to the applier.
type sealing struct {
	hosted *hosted
	row    *localpb.Replica
	damage *localpb.Damage
}

// happen stops the replica for good.
func (e *sealing) happen(w *worker) {
	h := e.hosted
	if w.replicas[h.shard] != h { // it is being discarded
		return
	}
	w.finish(h) // the more it has applied, the better
	e.damage = h.damage
	e.row.Seal.MaxTerm = max(h.maxVote, h.replica.Term())
	w.retire(h, refused(kvpb.Reason_REASON_NO_SHARD, h.shard, "shard %v is being formed anew", h.shard))
	w.applier.jobs.post(job{task: (*writeSeal)(e)})
}

// retire takes a replica out of those that the worker drives. What it would
// still say is never said.
func (w *worker) retire(h *hosted, why *kvpb.ErrorDetail) {
	delete(w.replicas, h.shard)
	w.byShard = without(w.byShard, h)
	w.store.update(h.shard, func(l *lifecycle) { l.running = nil })
	w.out.Drop(h.replica)
	w.out.Reads = slices.DeleteFunc(w.out.Reads, func(q *shard.Read) bool {
		r := q.Owner.(*Request)
		if r.hosted == h {
			r.refuse(why)
		}
		return r.hosted == h
	})
	for _, j := range w.starve(h) {
		j.run.Abandon()
		if t, ok := j.task.(installSnapshot); ok {
			w.giveUp(t.staged)
		}
	}
	h.replica.Retire(why)
	w.touch(h) // to give back a state that it was offered
}

// writeSeal writes the seal, after all that the applier had in hand of the replica.
// The sync makes the state durable, so that what is told of it stays true.
type writeSeal sealing

func (e *writeSeal) execute(a *applier) bool {
	h := e.hosted
	d := &dormant{row: e.row, state: h.machine.State(), conf: h.machine.Configuration(), damage: e.damage}
	d.row.Space = uint32(h.machine.Space())
	h.letGo()
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	putReplica(b, d.row)
	if err := a.store.config.Engine.Commit(b, true); err != nil {
		a.store.fault("seal a replica", err)
		return false
	}
	a.worker.inbox.post(wasSealed{dormant: d, former: h.replica})
	return true
}

func (e *writeSeal) abandon() { e.hosted.letGo() }

// letGo releases what a replica holds of the engine.
func (h *hosted) letGo() {
	h.machine.Close()
	h.view.Release()
}

// wasSealed says that a seal outlives the machine.
type wasSealed struct {
	dormant *dormant
	former  *shard.Replica // nil if there was none
}

func (e wasSealed) happen(w *worker) {
	id := e.dormant.shard()
	phaseReached{id, phaseSealed, reported{sealed: e.dormant}}.happen(w)
	if e.former != nil {
		w.voidLog(e.former)
	}
	w.store.log.Info("sealed a replica", "shard", id, "generation", e.dormant.row.Seal.Generation, "attempt", e.dormant.row.Seal.Attempt,
		"applied", e.dormant.state.Applied.Index)
}

// unseal lets a sealed replica act again: the attempt was retired. It comes back
// as one that has lost its log, or as a reserved one that never had any.
func (s *Store) unseal(l *lifecycle, attempt uint64) {
	d := l.sealed
	if d == nil || d.row.Seal.GetAttempt() > attempt {
		return
	}
	row := proto.CloneOf(d.row)
	if generation := row.Seal.Generation; generation > 1 && d.state.Generation < generation {
		// It had not begun that generation. It still may, and none before.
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
	s.beginForming(&founding{
		row: row.Shard, catalogue: row, conf: d.conf, state: d.state, space: engine.Space(row.Space), damage: d.damage,
		maxVote: d.row.Seal.MaxTerm,
		renamed: fmt.Sprintf("it was sealed in attempt %d, which was given up", d.row.Seal.Attempt),
	})
}

// loadDormant takes up a replica that an earlier life sealed.
func (s *Store) loadDormant(row *localpb.Replica, damage *localpb.Damage) (*dormant, error) {
	d := &dormant{row: row, damage: damage}
	if row.Space == 0 {
		return d, nil
	}
	view, err := s.config.Engine.View(engine.Space(row.Space))
	if err != nil {
		return nil, err
	}
	defer view.Release()
	d.state, d.conf, err = shard.Load(view)
	return d, err
}
