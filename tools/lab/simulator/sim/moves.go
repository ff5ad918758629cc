package sim

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// In some runs, the simulated drivers move random replicas between stores, using the real cluster.View. To stress the
// protocol, they are as careless as its rules allow: they repeat and cancel steps, promote learners early and trust
// stale reports. Their instructions may arrive late, twice, or after a failover.

// move says how a simulated driver will carry out its next move of one of a shard's replicas.
type move struct {
	generation uint32
	learner    bool // add the replica as a learner first
	twoSteps   bool // twoSteps adds the new replica and removes the old one in separate configuration changes.
	cancel     bool // cancel makes the driver cancel the move while its instruction to add the replica is still in flight.
	// leaving holds the stores that the driver is removing from the shard's record in etcd. It maps each store to a
	// fence, which the shard must apply before the removal. The fence keeps a delayed instruction from adding the
	// store again.
	leaving map[ident.StoreID]*metapb.Fence
}

// startMoving lets the simulated drivers move replicas. Call it only after all shards have started.
func startMoving(w *World) { w.pd.moving = true }

// move takes the next step in moving the replicas of each shard.
func (d *driver) move() {
	for _, id := range d.pd.world.shardIDs() {
		if d.dead {
			return
		}
		d.stepShard(id)
	}
}

// writeStores writes to etcd which stores may hold a replica of the shard, and reports whether it succeeded. It fails
// if the driver no longer leads, or if the shard's record has changed since the driver last saw it.
func (d *driver) writeStores(id ident.ShardID, stores []uint64) bool {
	if d != d.pd.newest() {
		d.pd.world.tracef("placement driver %d finds that it does not lead any more", d.number)
		d.dead = true
		return false
	}
	next := proto.CloneOf(d.known[id-1].Shard)
	if len(stores) < len(next.Stores) {
		next.LeftAt = max(next.LeftAt, d.view.LeadersConfIndex(id))
	}
	next.Stores = stores
	return d.write(next)
}

// state is what the driver knows of a shard.
type state struct {
	id      ident.ShardID
	leader  *pdpb.ReplicaReport // nil if the driver knows no leader
	reports map[ident.StoreID]*pdpb.ReplicaReport
	stores  []uint64 // the stores that are allowed to hold a replica
	move    *move
	voters  []*metapb.Peer
	learner *metapb.Peer // nil if the shard has no learner
}

func (d *driver) shardState(id ident.ShardID) *state {
	if int(id) > len(d.known) || !d.known[id-1].Serves() || d.known[id-1].GetSplit().Pending() {
		return &state{id: id}
	}
	records := d.known[id-1]
	s := &state{id: id, stores: records.Stores, reports: map[ident.StoreID]*pdpb.ReplicaReport{}, move: d.moves[id]}
	status := d.view.ShardStatuses([]ident.ShardID{id}, d.pd.world.wallTime())[0]
	for _, r := range status.Replicas {
		s.reports[ident.StoreID(r.Store)] = r.Report
	}
	l := s.reports[ident.PeerID(status.Route.Leader).Store()]
	if l.GetPeer() == 0 || l.Peer != status.Route.Leader || l.Leader != l.Peer || l.State != pdpb.ReplicaState_REPLICA_STATE_RUNNING ||
		l.GetEpoch().GetGeneration() != records.Generation || records.sealing() {
		return s
	}
	for _, p := range l.Peers {
		switch p.Role {
		case metapb.PeerRole_PEER_ROLE_VOTER:
			s.voters = append(s.voters, p)
		case metapb.PeerRole_PEER_ROLE_LEARNER:
			s.learner = p
		default:
			return s // the configuration is joint
		}
	}
	s.leader = l
	if s.move == nil || s.move.generation != records.Generation {
		w := d.pd.world
		s.move = &move{
			generation: records.Generation, learner: w.odds(0.7), twoSteps: w.odds(0.3), cancel: w.odds(0.2),
			leaving: map[ident.StoreID]*metapb.Fence{},
		}
		d.moves[id] = s.move
	}
	return s
}

func (s *state) member(store uint64) bool {
	return slices.ContainsFunc(s.leader.Peers, func(p *metapb.Peer) bool { return p.Store == store })
}

func (d *driver) stepShard(id ident.ShardID) {
	w, s := d.pd.world, d.shardState(id)
	if s.leader == nil || s.leader.ConfPending {
		return
	}
	if len(s.voters) == w.shape.replicas && s.learner == nil && len(s.stores) == len(s.voters) {
		d.beginMove(s)
		return
	}
	for _, store := range s.stores {
		if !s.member(store) && !d.resolveNonMember(s, ident.StoreID(store)) {
			return
		}
	}
	switch {
	case s.learner != nil:
		d.promote(s)
	case len(s.voters) > w.shape.replicas:
		d.change(s, d.removal(s)...)
	}
}

// beginMove sometimes starts a move, by adding a random store to those that may hold a replica of the shard.
func (d *driver) beginMove(s *state) {
	w := d.pd.world
	// Runs with splits begin fewer moves, because a shard cannot split while one of its replicas moves.
	if d.pd.settling || !w.odds(0.2) || (w.shape.splits && w.odds(0.8)) {
		return
	}
	delete(d.moves, s.id)
	n := pick(w, w.nodes...)
	if slices.Contains(s.stores, uint64(n.id)) || s.reports[n.id] != nil || !d.heard[n.id] {
		return
	}
	d.writeStores(s.id, append(slices.Clone(s.stores), uint64(n.id)))
}

// resolveNonMember handles a store that is listed in the shard's etcd record, but is not in the shard's Raft group.
// It works towards either adding the store to the group, or removing it from the record. It returns true if it took
// no action.
func (d *driver) resolveNonMember(s *state, store ident.StoreID) bool {
	w, r := d.pd.world, s.reports[store]
	spare := len(s.voters) >= w.shape.replicas && (d.pd.settling || w.odds(0.05))
	switch {
	case s.move.leaving[store] != nil || spare:
		return d.dropStore(s, store)
	case r == nil:
		return true // wait for the store to create its replica and report it
	case cluster.Waits(r, d.known[s.id-1].Shard):
		return d.addMember(s, r)
	}
	return d.dropStore(s, store)
}

// addMember adds a newly created replica, which is waiting to join, to the shard's Raft group.
func (d *driver) addMember(s *state, r *pdpb.ReplicaReport) bool {
	switch {
	case s.learner != nil || len(s.voters) > d.pd.world.shape.replicas:
		return true // finish the previous move first
	case s.move.cancel && !d.pd.settling:
		return d.cancelMove(s, r)
	case s.move.learner:
		return d.change(s, single(pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER, r.Peer))
	}
	return d.addVoter(s, r.Peer)
}

// cancelMove cancels a replica move while the instruction to add the new learner is still in flight. The instruction
// may arrive after the learner's store has been dropped from the shard's etcd record. It must then have no effect.
func (d *driver) cancelMove(s *state, r *pdpb.ReplicaReport) bool {
	w, to := d.pd.world, d.pd.world.nodes[ident.PeerID(s.leader.Peer).Store()-1]
	late := &pdpb.Order{Shard: d.known[s.id-1].Shard, Step: &pdpb.Order_Change{Change: &pdpb.Change{
		ConfIndex: s.leader.ConfIndex, Fence: d.view.NextFence(),
		Changes: []*pdpb.PeerChange{single(pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER, r.Peer)},
	}}}
	records := d.pd.loss.copyFor(d)
	w.after(w.between(50*millisecond, second), func() { d.arrive(to, late, records) })
	s.move.leaving[ident.PeerID(r.Peer).Store()] = d.view.NextFence()
	return false
}

// promote decides what happens to the shard's learner. Normally it makes the learner a voter once the learner has
// nearly caught up. With a small probability it promotes the learner early, or removes it. It also removes the
// learner if the run is ending and the shard has enough voters.
func (d *driver) promote(s *state) {
	w := d.pd.world
	near := slices.ContainsFunc(s.leader.Followers, func(f *pdpb.FollowerProgress) bool {
		return f.Peer == s.learner.Id && f.Match+20 >= s.leader.Commit
	})
	switch {
	case w.odds(0.03) || (d.pd.settling && len(s.voters) >= w.shape.replicas):
		d.change(s, single(pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE, s.learner.Id))
	case near || w.odds(0.02):
		d.addVoter(s, s.learner.Id)
	}
}

func (d *driver) addVoter(s *state, peer uint64) bool {
	changes := []*pdpb.PeerChange{single(pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER, peer)}
	if !s.move.twoSteps || d.pd.world.shape.replicas == 1 {
		leaver := d.removal(s)
		if leaver == nil {
			return true
		}
		changes = append(changes, leaver...)
	}
	return d.change(s, changes...)
}

// removal picks a random voter, and returns the change that removes it. If it picks the leader, it usually returns
// nil instead, and may tell the leader to transfer its leadership.
func (d *driver) removal(s *state) []*pdpb.PeerChange {
	w := d.pd.world
	leaver := pick(w, s.voters...)
	if leaver.Id == s.leader.Peer && len(s.voters) > 1 && w.odds(0.7) {
		if successor := pick(w, s.voters...); successor != leaver {
			d.instruct(s, &pdpb.Order{Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{To: successor.Id, ConfIndex: s.leader.ConfIndex}}})
		}
		return nil
	}
	return []*pdpb.PeerChange{single(pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE, leaver.Id)}
}

// dropStore takes one step towards removing a store from the shard's record in etcd. Call it repeatedly. It first
// tells the leader to raise the fence, so that no delayed instruction can add the store again. Once that is done, it
// removes the store.
func (d *driver) dropStore(s *state, store ident.StoreID) bool {
	f := s.move.leaving[store]
	if f == nil {
		f = d.view.NextFence()
		s.move.leaving[store] = f
	}
	if d.view.MayLeave(s.id, store, f) != nil {
		d.instruct(s, &pdpb.Order{Step: &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{Fence: f}}})
		return false
	}
	if d.writeStores(s.id, slices.DeleteFunc(slices.Clone(s.stores), func(id uint64) bool { return id == uint64(store) })) {
		delete(s.move.leaving, store)
	}
	return false
}

// change tells the shard's leader to make a membership change. The instruction carries a new fence, which invalidates
// older instructions.
//
// The result is always false. To the caller, false means "do nothing more for this shard until the driver's next
// iteration".
func (d *driver) change(s *state, changes ...*pdpb.PeerChange) bool {
	if len(changes) > 0 {
		d.instruct(s, &pdpb.Order{Step: &pdpb.Order_Change{Change: &pdpb.Change{
			ConfIndex: s.leader.ConfIndex, Fence: d.view.NextFence(), Changes: changes,
		}}})
	}
	return false
}

// instruct sends the leader an instruction, possibly late or twice.
func (d *driver) instruct(s *state, o *pdpb.Order) {
	w, to := d.pd.world, d.pd.world.nodes[ident.PeerID(s.leader.Peer).Store()-1]
	o.Shard = d.known[s.id-1].Shard
	for range 1 + w.rng.IntN(10)/9 {
		delay := w.between(50*microsecond, 5*millisecond)
		if !d.pd.settling && w.odds(0.1) {
			delay = w.between(10*millisecond, 1500*millisecond)
		}
		records := d.pd.loss.copyFor(d)
		w.after(delay, func() { d.arrive(to, o, records) })
	}
}

// arrive delivers an instruction to the simulated store, if that store is running. It does so even if the store has
// restarted since the instruction was sent.
func (d *driver) arrive(n *node, o *pdpb.Order, records *pdpb.RecordsCopy) {
	if n.up() {
		d.pd.world.tracef("store %v is instructed: %v", n.id, o.Step)
		n.execute(n.incarnation, &pdpb.Orders{Term: d.number, Orders: []*pdpb.Order{o}, Copy: records})
	}
}

func single(kind pdpb.PeerChangeKind, peer uint64) *pdpb.PeerChange {
	return &pdpb.PeerChange{Kind: kind, Peer: peer}
}

// unsettled describes a shard that has not finished moving its replicas. It returns "" if there is none.
func (d *driver) unsettled() string {
	for _, id := range d.pd.world.shardIDs() {
		s := d.shardState(id)
		if s.reports == nil {
			return fmt.Sprintf("shard %v is part of a split", id)
		}
		if s.leader == nil {
			status := d.view.ShardStatuses([]ident.ShardID{id}, d.pd.world.wallTime())[0]
			health.ExplainOutages(d.view.Inspect(d.pd.world.wallTime()), []*pdpb.ShardStatus{status})
			return fmt.Sprintf("shard %v has no leader: %s; %v", id, status.Outage, status)
		}
		if len(s.voters) != d.pd.world.shape.replicas || s.learner != nil || len(s.stores) != len(s.voters) {
			return fmt.Sprintf("shard %v has the members %v, and may have some on stores %v", id, s.leader.Peers, s.stores)
		}
		for _, n := range d.pd.world.nodes {
			if why := n.misplaced(id, s.stores); why != "" {
				return why
			}
		}
	}
	return ""
}

// misplaced describes a replica that the node should not have, or returns "".
func (n *node) misplaced(id ident.ShardID, stores []uint64) string {
	for _, r := range n.reports() {
		if ident.ShardID(r.Shard) == id && (!slices.Contains(stores, uint64(n.id)) || r.State != pdpb.ReplicaState_REPLICA_STATE_RUNNING) {
			return fmt.Sprintf("store %v has a replica of shard %v that is %v", n.id, id, r.State)
		}
	}
	return ""
}
