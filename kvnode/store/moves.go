package store

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// The placement driver moves a shard's replicas by orders (R23). On the store
// that a replica comes to, Create founds one without data, which waits for its
// group to take it in. On the leader's store, Change, RaiseFence and Transfer
// are passed on to the replica, which judges them. On the store that a replica
// has left, Discard drops it, in steps of which each may be the last before a
// crash:
//
//	discard  the worker lets go of the replica; from now on nobody has it
//	drop     the applier removes its row from the catalogue, in one synced
//	         batch, and then its space: a start sweeps what no row names
//	dropped  the log forgets it, and the store reports it no more
//
// A sealed replica that nobody needs any more goes the same way, without the
// first step.

// create founds a replica without data, in no configuration. Its name is in the
// catalogue before anybody hears of it. What the store has of an earlier
// generation goes first: the shard went on without it.
func (s *Store) create(l *lifecycle, promised *metapb.Shard) {
	switch id, h, d := l.shard, l.running, l.sealed; {
	case h != nil && h.row.Generation < promised.Generation:
		s.workerOf(id).inbox.post(discard{id, h.replica.Identity().Peer})
	case d != nil && d.row.Seal.GetGeneration() < promised.Generation:
		s.bury(l)
	case l.phase == phaseReserved:
		s.unreserve(l)
	case l.phase == phaseAbsent:
		s.foundWaiting(promised)
	}
}

func (s *Store) foundWaiting(promised *metapb.Shard) {
	row := proto.CloneOf(promised)
	s.beginForming(&founding{
		row: row, anew: true,
		catalogue: &localpb.Replica{Shard: row, Peer: uint64(s.mint()), State: localpb.ReplicaState_REPLICA_STATE_RUNNING},
		state:     shard.State{Generation: promised.Generation},
	})
}

// ordered is an order on its way to the replica that shall obey it.
type ordered struct{ order *pdpb.Order }

func (e ordered) happen(w *worker) {
	h := w.replicas[ident.ShardID(e.order.Shard.Id)]
	if h == nil || !h.awake || h.replica.Identity().Generation != e.order.Shard.Generation {
		return
	}
	if err := w.obey(h, e.order); err != nil {
		w.store.log.Debug("an order has no effect now", "shard", h.shard, "order", e.order, "cause", err)
	}
	w.touch(h)
}

func (w *worker) obey(h *hosted, o *pdpb.Order) error {
	switch step := o.Step.(type) {
	case *pdpb.Order_Change:
		c, err := change(step.Change)
		if err != nil {
			return err
		}
		return h.replica.Change(c)
	case *pdpb.Order_RaiseFence:
		h.replica.RaiseFence(fence(step.RaiseFence.GetFence()))
	case *pdpb.Order_Admit:
		h.replica.Join(ident.PeerID(step.Admit.Peer))
	case *pdpb.Order_Transfer:
		to := ident.PeerID(step.Transfer.To)
		if !w.hasHeard(to.Store()) { // writes would wait for an heir that cannot come
			return fmt.Errorf("store %v is silent", to.Store())
		}
		return h.replica.Transfer(to, step.Transfer.ConfIndex)
	}
	return nil
}

func fence(f *metapb.Fence) shard.Fence { return shard.Fence{Term: f.GetTerm(), Number: f.GetNumber()} }

func change(o *pdpb.Change) (shard.Change, error) {
	c := shard.Change{Plan: shard.Plan{ConfIndex: o.ConfIndex, Fence: fence(o.Fence)}}
	for _, single := range o.Changes {
		kind := raftpb.ConfChangeAddNode
		switch single.Kind {
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER:
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER:
			kind = raftpb.ConfChangeAddLearnerNode
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE:
			kind = raftpb.ConfChangeRemoveNode
		default:
			return c, fmt.Errorf("this version does not know the change %v", single.Kind)
		}
		c.Changes = append(c.Changes, raftpb.ConfChangeSingle{Type: kind, NodeID: single.Peer})
	}
	return c, nil
}

// discard begins to drop a replica, if it goes by the name that the order gives
// and the order says that this store has left the shard.
func (s *Store) discard(l *lifecycle, o *pdpb.Order, peer ident.PeerID) {
	id := l.shard
	if slices.Contains(o.Shard.Stores, uint64(s.config.Store)) {
		s.log.Error("an order to discard a replica says that this store may have one; it is not obeyed", "shard", id, "replica", peer)
		return
	}
	switch {
	case l.phase == phaseReserved && ident.PeerID(l.reserved.Peer) == peer:
		s.unreserve(l)
	case l.phase == phaseSealed && ident.PeerID(l.sealed.row.Peer) == peer:
		s.bury(l)
	default:
		s.workerOf(id).inbox.post(discard{id, peer})
	}
}

// bury begins to drop a sealed replica, whose shard went on without this store.
func (s *Store) bury(l *lifecycle) {
	s.become(l, phaseDropping)
	s.setWant(l, nil)
	s.workerOf(l.shard).applier.jobs.post(job{task: dropSealed{l.sealed}})
}

// unreserve strikes a name that never acted.
func (s *Store) unreserve(l *lifecycle) {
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

// happen lets go of a replica. What is under way to it comes to nothing. While a
// state is being switched to, or frames wait to be written, the order has to
// come again.
func (e discard) happen(w *worker) {
	h := w.replicas[e.id]
	if h == nil || h.replica.Identity().Peer != e.peer || h.replica.Switching() || w.logs.stuck {
		return
	}
	w.store.log.Info("a replica is discarded, as ordered", "shard", e.id, "replica", e.peer, "applied", h.appliedIndex.Load())
	w.store.update(e.id, func(l *lifecycle) { w.store.become(l, phaseDropping) })
	h.replica.Retire(w.store.noReplica(e.id))
	w.touch(h) // to give back a state that it was offered
	delete(w.replicas, e.id)
	w.byShard = without(w.byShard, h)
	abandon(w.starve(h))
	w.applier.jobs.post(job{task: dropRunning{h}})
}

func without(list []*hosted, h *hosted) []*hosted {
	return slices.DeleteFunc(list, func(each *hosted) bool { return each == h })
}

// dropRunning removes a replica that nobody has any more.
type dropRunning struct{ hosted *hosted }

func (t dropRunning) execute(a *applier) bool {
	if err := a.dropSpace(t.hosted); err != nil {
		a.store.fault("drop a discarded replica", err)
		return false
	}
	a.worker.inbox.post(dropped(t))
	return true
}

func (a *applier) dropSpace(h *hosted) error {
	if err := a.strike(h.shard); err != nil {
		return err
	}
	space := h.machine.Space()
	h.machine.Close()
	// Reads that pinned the state finish on it.
	return a.store.config.Engine.DropSpace(space)
}

// strike removes a replica from the catalogue, with what is noted of it.
func (a *applier) strike(id ident.ShardID) error {
	b := a.store.config.Engine.NewBatch()
	defer b.Release()
	dropReplica(b, id)
	dropDamage(b, id)
	return a.store.config.Engine.Commit(b, true)
}

// dropSealed removes a sealed replica. A store without data of it never made a space.
type dropSealed struct{ *dormant }

func (d dropSealed) execute(a *applier) bool {
	err := a.strike(d.shard())
	if space := engine.Space(d.row.Space); err == nil && space != 0 {
		err = a.store.config.Engine.DropSpace(space)
	}
	if err != nil {
		a.store.fault("drop a sealed replica", err)
		return false
	}
	a.store.log.Info("a sealed replica is discarded, as ordered", "shard", d.shard(), "applied", d.state.Applied.Index)
	a.worker.inbox.post(phaseReached{shard: d.shard(), phase: phaseAbsent})
	return true
}

// dropped says that the catalogue names the replica no more.
type dropped struct{ hosted *hosted }

func (e dropped) happen(w *worker) {
	id := e.hosted.replica.Identity()
	phaseReached{shard: id.Shard, phase: phaseAbsent}.happen(w)
	e.hosted.view.Release()
	w.logs.gone = append(w.logs.gone, forget(id))
}

// abandon lets go of what the event brought, when the store stops.
func (e dropped) abandon() { e.hosted.view.Release() }

// forgetGone lets the files of the log forget the replicas that are gone. They
// try again when there is room.
func (w *worker) forgetGone() {
	if len(w.logs.gone) > 0 && len(w.out.Frames) == 0 && w.logs.write(w.logs.gone) == nil {
		w.logs.gone = nil
	}
}
