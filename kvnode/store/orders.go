package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/invariant"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// A replica comes into being in steps, each of which may be its last before a
// crash:
//
//	Reserve  the recorder enters a name in the catalogue; it has never acted
//	Form     the worker publishes the image of an empty log under the name
//	         the applier makes the space and turns the row to running, in one
//	         synced batch
//	         the worker starts the replica
//
// A row says running only when the log that it needs is in the segments, so a
// crash never leaves a replica that has lost its log. The placement driver
// repeats its orders until the store reports them done.

// Heeds reports whether a placement driver of a term may give orders to this
// life of the store, and remembers that it does. One whom a later one has
// replaced may have been asleep, and would discard what came since.
func (s *Store) Heeds(term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if term < s.driver {
		return false
	}
	s.driver = term
	return true
}

// Order carries out what the placement driver orders. Orders that are done, or
// that are older than what the store knows, have no effect. Nor have those for a
// busy replica (S2): the placement driver repeats them.
func (s *Store) Order(o *pdpb.Order) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := ident.ShardID(o.GetShard().GetId())
	l := s.lifecycleOf(id)
	if s.stopping || l.busy() {
		return
	}
	switch step := o.Step.(type) {
	case *pdpb.Order_Reserve:
		s.reserve(l, o.Shard)
	case *pdpb.Order_Form:
		s.form(l, o.Shard)
	case *pdpb.Order_Create:
		s.create(l, o.Shard)
	case *pdpb.Order_Change, *pdpb.Order_RaiseFence, *pdpb.Order_Transfer, *pdpb.Order_Admit:
		s.workerOf(id).inbox.post(ordered{o})
	case *pdpb.Order_Discard:
		s.discard(l, o, ident.PeerID(step.Discard.Peer))
	case *pdpb.Order_Seal:
		s.seal(l, o.Shard, step.Seal.GetGeneration(), step.Seal.GetAttempt())
	case *pdpb.Order_Unseal:
		s.unseal(l, step.Unseal.GetAttempt())
	default:
		s.log.Warn("the placement driver orders what this store does not know; upgrade it", "shard", id)
	}
}

// reserve mints a name for a replica of the shard.
func (s *Store) reserve(l *lifecycle, promised *metapb.Shard) {
	if l.phase != phaseAbsent {
		return
	}
	s.recordReserved(l, &localpb.Replica{
		Shard: proto.CloneOf(promised),
		Peer:  uint64(s.mint()),
		State: localpb.ReplicaState_REPLICA_STATE_RESERVED,
	})
}

// recordReserved writes the catalogue row of a replica that has only an ID.
func (s *Store) recordReserved(l *lifecycle, row *localpb.Replica) {
	s.become(l, phaseReserving)
	s.recorder.records.post(record{
		sync: true, worker: s.workerOf(l.shard), done: phaseReached{l.shard, phaseReserved, reported{reserved: row}},
		write: func(_ *recorder, b engine.Batch) { putReplica(b, row) },
	})
}

// form begins a generation: the first one of a reserved replica with nothing, a
// later one of a sealed replica where the formation says (R20). What still acts
// in an earlier generation was not there when it ended, and is sealed first.
func (s *Store) form(l *lifecycle, promised *metapb.Shard) {
	switch h, d, row := l.running, l.sealed, l.reserved; {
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
		s.log.Error("an order to form a shard does not name this store's replica", "shard", id,
			"members", conf.Voters, "replica", ident.PeerID(row.Peer))
		return
	}
	catalogue := proto.CloneOf(row)
	catalogue.Shard, catalogue.State = proto.CloneOf(promised), localpb.ReplicaState_REPLICA_STATE_RUNNING
	state := emptyState(promised)
	conf.Index = state.Applied.Index
	s.beginForming(&founding{row: catalogue.Shard, catalogue: catalogue, conf: conf, anew: true, state: state})
}

// emptyState is the state of a generation that starts without data (L14).
func emptyState(promised *metapb.Shard) shard.State {
	f := promised.GetFormation()
	state := shard.NewState(promised.Generation, level.Of(f.GetLevel()), f.GetAtMs())
	state.Applied = firstBase(promised.Generation)
	return state
}

// firstBase is where a shard begins: behind an entry that never was, which
// stands for the formation. So no log reaches down to a replica that has nothing
// at all: it needs a snapshot, because the first members stand in no entry.
func firstBase(generation uint32) raftlog.Position {
	return raftlog.Position{Index: 1, Term: termFloor(generation)}
}

func (s *Store) beginForming(f *founding) {
	id := f.identity().Shard
	s.become(s.lifecycleOf(id), phaseForming)
	s.workerOf(id).inbox.post(f)
}

// configuration is the membership that a formation begins with.
func configuration(f *metapb.Formation) shard.Configuration {
	c := shard.Configuration{Index: f.GetBaseIndex()}
	for _, p := range f.GetMembers() {
		c.Voters = append(c.Voters, p.Id)
	}
	return c
}

// founding is a replica on its way into being. It belongs to the worker, the
// applier, and the worker again.
type founding struct {
	row       *metapb.Shard
	catalogue *localpb.Replica
	conf      shard.Configuration
	state     shard.State
	// Where the data is; zero: nowhere, a space is made. Anew says that state and
	// conf are written into it. Former is the space that it takes the place of.
	space, former engine.Space
	anew          bool
	reception     *reception // that brought the space, nil if none did
	renamed       string     // as of hosted
	damage        *localpb.Damage
	maxVote       uint64

	log               *raftlog.Log // the worker's
	view, machineView engine.View  // made by the applier
}

func (f *founding) identity() shard.Identity {
	return shard.Identity{
		Shard:      ident.ShardID(f.row.Id),
		Generation: f.state.Generation,
		Peer:       ident.PeerID(f.catalogue.Peer),
	}
}

// happen publishes the empty log of the new name and asks for its space.
func (f *founding) happen(w *worker) {
	id := f.identity()
	f.log = raftlog.New(id.Shard, id.Generation, id.Peer, f.state.Applied, f.conf.ConfState, termFloor(id.Generation))
	if err := w.logs.write([]raftlog.Frame{f.log.Image()}); err != nil {
		w.store.log.Warn("no room in the log for a new replica; it is tried again when ordered again", "shard", id.Shard, "cause", err)
		f.fail(w)
		return
	}
	// It takes the place of what an earlier attempt under this name has left there.
	w.logs.gone = slices.DeleteFunc(w.logs.gone, func(g raftlog.Frame) bool { return g.Peer == id.Peer })
	w.whenKept(imageKept{f})
}

// fail ends a founding that came to nothing. It is ordered again. No report is
// triggered: the placement driver would repeat the order at once, in a loop.
func (f *founding) fail(w *worker) {
	w.store.update(f.identity().Shard, func(l *lifecycle) { w.store.become(l, l.previous) })
	if f.reception != nil {
		w.applier.jobs.post(job{task: dropSnapshot{f.reception}})
	}
}

// imageKept says that the empty log is there and the space may be made.
type imageKept struct{ *founding }

func (e imageKept) happen(w *worker) { w.applier.jobs.post(job{task: e.founding}) }

// execute makes the space of a new replica and enters it in the catalogue.
func (f *founding) execute(a *applier) bool {
	err := a.foundSpace(f)
	if errors.Is(err, engine.ErrSpaceLimit) {
		a.store.log.Error("no room for another replica on this store", "shard", f.row.Id, "cause", err)
		a.worker.inbox.post(&founded{founding: f, failed: err})
		return true
	}
	if err != nil {
		a.store.fault("found a replica", err)
		return false
	}
	a.worker.inbox.post(&founded{founding: f})
	return true
}

func (a *applier) foundSpace(f *founding) error {
	e, space := a.store.config.Engine, f.space
	if space == 0 {
		var err error
		if space, err = e.CreateSpace(); err != nil {
			return fmt.Errorf("create the space of shard %d: %w", f.row.Id, err)
		}
	}
	if err := a.nameFounded(f, space); err != nil {
		return err
	}
	var err error
	if f.view, err = e.View(space); err != nil {
		return err
	}
	if f.machineView, err = e.View(space); err != nil {
		f.view.Release()
		return err
	}
	if f.former != 0 {
		return e.DropSpace(f.former)
	}
	return nil
}

// nameFounded lets the generation begin in the space, and enters both in the
// catalogue, in one synced batch.
func (a *applier) nameFounded(f *founding, space engine.Space) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	if f.anew {
		if err := shard.Found(b, space, f.state, f.conf); err != nil {
			return err
		}
	}
	if f.damage == nil {
		dropDamage(b, f.identity().Shard)
	}
	f.catalogue.Space = uint32(space)
	putReplica(b, f.catalogue)
	return a.store.config.Engine.Commit(b, true)
}

// termFloor is the least term of a generation: what an earlier one said loses
// at Raft's level too (R20).
func termFloor(generation uint32) uint64 { return uint64(generation) << 32 }

// founded says that the space is there and the catalogue names it.
type founded struct {
	*founding
	failed error
}

func (e *founded) happen(w *worker) {
	id := e.identity()
	if e.failed != nil {
		// Nobody else would let go of its log, and the file that holds it would stay
		// for ever, with all behind it.
		w.logs.gone = append(w.logs.gone, forget(id))
		e.fail(w)
		return
	}
	h := &hosted{shard: id.Shard, row: e.row, view: e.view, renamed: e.renamed, damage: e.damage, maxVote: e.maxVote}
	h.appliedIndex.Store(e.state.Applied.Index)
	h.machine = shard.NewMachine(id.Shard, id.Peer, e.machineView, e.state, e.conf)
	replica, err := shard.NewReplica(id, e.log, e.state.Applied, e.conf, w.store.firstNumber(), false, w.store.config.Raft)
	invariant.NoError(err, "start a founded replica")
	h.replica = replica
	replica.Durable(e.state.Applied.Index) // as nameFounded has left it
	w.enlist(h)
	phaseReached{id.Shard, phaseRunning, reported{running: h}}.happen(w)
	if e.reception != nil {
		e.reception.leave()
		e.reception.done(true)
	}
	// The first of the members' stores in the order of the formation stands
	// at once, so that a new group need not wait out a timeout.
	if len(e.conf.Voters) > 0 && e.conf.Voters[0] == uint64(id.Peer) && w.wake(h) {
		h.replica.Campaign()
		w.touch(h)
	}
}

// abandon lets go of what the event brought, when the store stops.
func (e *founded) abandon() {
	if e.failed == nil {
		e.view.Release()
		e.machineView.Release()
	}
}

// enlist takes a replica among those that the worker drives.
func (w *worker) enlist(h *hosted) {
	h.level.raise(h.machine.State().Level)
	w.store.NoteClusterLevel(h.level.load())
	w.replicas[h.shard] = h
	at, _ := slices.BinarySearchFunc(w.byShard, h.shard, func(h *hosted, id ident.ShardID) int {
		return cmp.Compare(h.shard, id)
	})
	w.byShard = slices.Insert(w.byShard, at, h)
	w.rouse(h)
	w.watch.stale = true
	if w.departing {
		h.replica.Depart()
	}
	h.describe()
}
