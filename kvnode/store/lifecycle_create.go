package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/coverage"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Two instructions of the placement driver create a replica. A crash may follow any of their steps:
//
//	Reserve  the store persists a record of the replica, with an unused replica ID
//	Form     the worker writes an empty log for that ID
//	         the applier creates the space and marks the record as running, in one synced batch
//	         the worker starts the replica
//
// The record is marked as running only after the log is in the segments, so a crash never leaves a new replica
// without a log. The placement driver repeats an instruction until the store reports it as done.

// reserve allocates a replica ID for the shard.
func (s *Store) reserve(l *lifecycle, promised *metapb.Shard) {
	if l.phase != phaseAbsent {
		return
	}
	s.recordReserved(l, &localpb.Replica{
		Shard: proto.CloneOf(promised),
		Peer:  uint64(s.newReplicaID()),
		State: localpb.ReplicaState_REPLICA_STATE_RESERVED,
	})
}

// recordReserved persists the record of a replica that has an ID, but no data or log yet.
func (s *Store) recordReserved(l *lifecycle, row *localpb.Replica) {
	s.become(l, phaseReserving)
	s.recorder.records.post(record{
		sync: true, worker: s.workerOf(l.shard), done: phaseReached{l.shard, phaseReserved, reported{reserved: row}},
		write: func(_ *recorder, b engine.Batch) { localspace.PutReplica(b, row) },
	})
}

// form starts a generation of a shard on this store. The first generation starts from an empty replica. A later
// generation starts from a sealed replica that has reached the base (R20).
//
// If the replica still needs that seal, this call only seals it, and a later call starts the generation. That happens
// if the replica has missed the end of its generation. It also happens to a split's child that has no local copy of
// the parent's data (S17).
func (s *Store) form(l *lifecycle, promised *metapb.Shard) {
	h, d := l.running, l.sealed
	switch row := l.reserved; {
	case l.phase == phaseBuilding && s.holdsCopy(l, promised):
	case d != nil && d.row.Seal.GetGeneration() < promised.Generation:
		s.adopt(l, promised)
	case row != nil && promised.Generation == 1:
		s.formFirst(l.shard, row, promised)
	case row != nil && promised.Generation > 1, h != nil && h.row.Generation < promised.Generation:
		s.seal(l, promised, promised.Generation-1, promised.GetSeal().GetAttempt())
	}
}

func (s *Store) formFirst(id ident.ShardID, row *localpb.Replica, promised *metapb.Shard) {
	conf := configuration(promised.GetFormation())
	if !conf.Votes(ident.PeerID(row.Peer)) {
		s.log.Error("Form instruction ignored: this store's replica is not a member", "shard", id,
			"members", conf.Voters, "replica", ident.PeerID(row.Peer))
		return
	}
	catalogue := proto.CloneOf(row)
	catalogue.Shard = proto.CloneOf(promised)
	catalogue.State = localpb.ReplicaState_REPLICA_STATE_RUNNING
	state := emptyState(promised)
	conf.Index = state.Applied.Index
	s.beginForming(&creation{row: catalogue.Shard, catalogue: catalogue, conf: conf, writeState: true, state: state})
}

// emptyState is the state of a generation that starts without data (L14).
func emptyState(promised *metapb.Shard) fsm.State {
	f := promised.GetFormation()
	state := fsm.NewState(promised.Generation, level.Of(f.GetLevel()), f.GetAtMs())
	state.Applied = firstBase(promised.Generation)
	if f.GetMajoritySync() == metapb.MajoritySync_MAJORITY_SYNC_ON {
		state.MajoritySync = command.MajorityOn
	}
	return state
}

// firstBase returns the log position at which a new shard starts. The index is 1 rather than 0, so Raft believes that
// entry 1 was compacted. Raft must therefore send a snapshot to any replica that is added later. That replica needs
// the snapshot to learn the shard's first members, which no log entry lists.
func firstBase(generation uint32) raftlog.Position {
	return raftlog.Position{Index: 1, Term: ident.FirstTerm(generation)}
}

func (s *Store) beginForming(f *creation) {
	id := f.identity().Shard
	s.become(s.lifecycleOf(id), phaseForming)
	s.workerOf(id).inbox.post(f)
}

// configuration returns the membership with which a generation begins.
func configuration(f *metapb.Formation) fsm.Configuration {
	c := fsm.Configuration{Index: f.GetBaseIndex()}
	for _, p := range f.GetMembers() {
		c.Voters = append(c.Voters, p.Id)
	}
	return c
}

// creation is a replica being created. It passes from the worker to the applier and back.
type creation struct {
	row       *metapb.Shard
	catalogue *localpb.Replica
	conf      fsm.Configuration
	state     fsm.State
	// "space" holds the new replica's data. If it is zero, a space must be created. "former" holds the old data that
	// is being replaced, if any. If writeState is set, "state" and "conf" are written into the new replica's space.
	space, former engine.Space
	writeState    bool
	// heldIndex is the log index up to which other stores hold the shard's writes. It is set when an empty replica
	// replaces an old one, to free disk space for a snapshot (R74). The store uses the index to check that deleting
	// the old data loses no write.
	heldIndex    uint64
	incoming     *incomingSnapshot // the snapshot that supplied the space, if any
	origin       *splitChild       // set if the replica is a split's child that starts from a local copy
	rejoinReason string            // rejoinReason is set if the replica must rejoin its group with a new ID, and says why.
	damage       *localpb.Damage
	maxVote      uint64
	late         bool // late says that this replica has missed the generation's first election.
	warm         bool // warm is set for a split's child whose parent needs no cold start (R97).

	log *raftlog.Log // the new replica's empty Raft log, which the worker creates
	// Both views read the new replica's data. "view" is for the replicaHandle, and machineView is for the state
	// machine. The applier opens them.
	view, machineView engine.View
}

func (f *creation) identity() shard.Identity {
	return shard.Identity{
		Shard:      ident.ShardID(f.row.Id),
		Generation: f.state.Generation,
		Peer:       ident.PeerID(f.catalogue.Peer),
	}
}

// handle writes the new replica's empty log. Once the log is persisted, the applier is asked to create the replica's
// space.
func (f *creation) handle(w *worker) {
	id := f.identity()
	f.log = raftlog.New(id.Shard, id.Generation, id.Peer, f.state.Applied, f.conf.ConfState, ident.FirstTerm(id.Generation))
	if err := w.logs.write([]raftlog.Frame{f.log.Image()}); err != nil {
		w.store.log.Warn("no room in the log for a new replica; the placement driver will retry", "shard", id.Shard, "cause", err)
		f.fail(w)
		return
	}
	// An earlier, failed attempt may have queued the removal of this replica ID's log. Cancel that removal, or it
	// would delete the new log.
	w.logs.tombstones = slices.DeleteFunc(w.logs.tombstones, func(g raftlog.Frame) bool { return g.Peer == id.Peer })
	w.whenPersisted(imagePersisted{f})
}

// fail restores the replica's previous phase after a failed creation. It deliberately triggers no report to the
// placement driver. A report would make the driver repeat the instruction at once, and the creation would fail in a
// tight loop.
func (f *creation) fail(w *worker) {
	w.store.update(f.identity().Shard, func(l *lifecycle) { w.store.become(l, l.previous) })
	if f.incoming != nil {
		w.applier.jobs.post(job{task: dropSnapshot{f.incoming}})
	}
}

// imagePersisted reports that a new replica's empty Raft log is persisted, so the replica's space may now be created.
type imagePersisted struct{ *creation }

func (e imagePersisted) handle(w *worker) { w.applier.jobs.post(job{task: e.creation}) }

// execute creates the space of a new replica, and records the replica in the store's persisted list of replicas.
func (f *creation) execute(a *applier) bool {
	a.store.mu.Lock()
	stopping := a.store.stopping
	a.store.mu.Unlock()
	if stopping && f.space == 0 {
		// The store is stopping, so skip the creation. Hundreds of queued creations would delay the stop by minutes.
		// The placement driver repeats the instruction after the restart, as it does after a crash.
		return true
	}
	err := a.prepareSpace(f)
	if errors.Is(err, engine.ErrSpaceLimit) {
		a.store.log.Error("no room for another replica on this store", "shard", f.row.Id, "cause", err)
		a.worker.inbox.post(&created{creation: f, failed: err})
		return true
	}
	if err != nil {
		a.store.fault("create a replica", err)
		return false
	}
	a.worker.inbox.post(&created{creation: f})
	return true
}

func (a *applier) prepareSpace(f *creation) error {
	if err := a.store.config.BeforeCreate(f.identity().Shard, f.state.Generation); err != nil {
		return err
	}
	e, space := a.store.config.Engine, f.space
	if space == 0 {
		var err error
		space, err = e.CreateSpace()
		if err != nil {
			return fmt.Errorf("create the space of shard %d: %w", f.row.Id, err)
		}
	}
	if err := a.commitCreation(f, space); err != nil {
		return err
	}
	var err error
	f.view, err = e.View(space)
	if err != nil {
		return err
	}
	f.machineView, err = e.View(space)
	if err != nil {
		f.view.Release()
	}
	return err
}

// commitCreation writes a new replica's initial state, and the store's record of that replica, in one synced batch.
func (a *applier) commitCreation(f *creation, space engine.Space) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	if f.writeState {
		if err := fsm.Bootstrap(b, space, f.state, f.conf); err != nil {
			return err
		}
	}
	if f.writeState || f.former != 0 {
		localspace.DropSealedTail(b, f.identity().Shard)
	}
	if f.damage == nil {
		localspace.DropDamage(b, f.identity().Shard)
	}
	f.catalogue.Space = uint32(space)
	localspace.PutReplica(b, f.catalogue)
	if f.former != 0 {
		localspace.DropSuspension(b, f.identity().Shard)
		return a.store.Kept.release(b, f.identity().Shard, coverage.Others{Shard: f.row, Index: max(f.state.Applied.Index, f.heldIndex)})
	}
	return a.store.config.Engine.Commit(b, true)
}

// created is an event that tells the worker the result of creating a replica. If "failed" is nil, the replica's space
// and record are on disk.
type created struct {
	*creation
	failed error
}

func (e *created) handle(w *worker) {
	id := e.identity()
	if e.failed != nil {
		// Remove the replica's log with a tombstone. Otherwise its segment file, and all later files, could never be
		// freed.
		w.logs.tombstones = append(w.logs.tombstones, tombstone(id))
		e.fail(w)
		return
	}
	h := &replicaHandle{shard: id.Shard, row: e.row, view: e.view, rejoinReason: e.rejoinReason, damage: e.damage, maxVote: e.maxVote}
	h.machine = fsm.NewMachine(id.Shard, id.Peer, e.machineView, e.state, e.conf)
	replica, err := shard.NewReplica(id, e.log, e.state.Applied, e.conf, w.store.firstNumber(), false, w.raftConfig(h))
	invariant.NoError(err, "start a new replica")
	h.raft = replica
	if e.warm {
		replica.InheritWarmth()
	}
	replica.Durable(e.state.Applied.Index) // the state was synced when the replica was created
	w.addReplica(h)
	if e.origin != nil {
		// This replica is a split's child. Record that it has taken over its space from the split. This must happen
		// before the replica enters phaseRunning, or the split would drop the space as unused.
		e.origin.begun.Store(true)
	}
	phaseReached{id.Shard, phaseRunning, reported{running: h}}.handle(w)
	if e.incoming != nil {
		w.store.metrics.snapshotReceived(e.incoming.bytes.Load())
		e.incoming.releaseSlot()
		e.incoming.done(true)
	}
	if e.origin != nil {
		w.splits.childBegun(h)
		return
	}
	// Campaign at once, so that a new group need not wait for an election timeout. Normally only the first voter in
	// the list does this. A replica that starts late campaigns too, because the first election may have failed
	// without its vote.
	if e.conf.Votes(id.Peer) && (e.late || e.conf.Voters[0] == uint64(id.Peer)) && w.checkPermit(h) {
		h.raft.Campaign()
		w.touch(h)
	}
}

func (e *created) abandon() {
	if e.failed == nil {
		e.view.Release()
		e.machineView.Release()
	}
}

// addReplica makes the worker drive a replica.
func (w *worker) addReplica(h *replicaHandle) {
	h.publishApplied(h.machine.State(), h.machine.NextDue())
	h.raft.NoteState(h.machine.State())
	h.publishEnd(h.machine.Configuration().End)
	w.store.NoteClusterLevel(h.level.load())
	h.locks = h.machine.Txns()
	w.attachServices(h)
	w.attachSpill(h)
	w.repairs.attach(h)
	w.replicas[h.shard] = h
	at, _ := slices.BinarySearchFunc(w.byShard, h.shard, func(h *replicaHandle, id ident.ShardID) int {
		return cmp.Compare(h.shard, id)
	})
	w.byShard = slices.Insert(w.byShard, at, h)
	w.wake(h)
	w.liveness.stale = true
	w.eligibility.update(h)
	h.publishStatus()
}
