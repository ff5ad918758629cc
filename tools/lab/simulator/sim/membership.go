package sim

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// membership checks the rules for changing a shard's Raft members (R7a, R23). A violation fails the run even if no
// write has been lost yet, because a later crash could cause a loss.
type membership struct {
	world *World
	// newest is each shard's newest configuration that any replica has applied.
	newest map[ident.ShardID]confOf
	// left holds the replica IDs of former members.
	left map[ident.PeerID]departure
	// caughtUp holds the replica IDs that have applied a configuration in which they are members.
	caughtUp map[ident.PeerID]bool
	// dropped holds the IDs that replicas had when their stores were taken out of the shard's record.
	dropped map[ident.PeerID]bool
}

type confOf struct {
	generation uint32
	fsm.Configuration
}

func (c confOf) after(other confOf) bool {
	return c.generation > other.generation || (c.generation == other.generation && c.Index > other.Index)
}

// departure is the log index at which a replica was removed.
type departure struct {
	shard ident.ShardID
	index uint64
}

func newMembership(w *World) *membership {
	return &membership{
		world: w, newest: map[ident.ShardID]confOf{}, left: map[ident.PeerID]departure{},
		caughtUp: map[ident.PeerID]bool{}, dropped: map[ident.PeerID]bool{},
	}
}

// "applied" is called when a replica has applied its log up to the given index. conf is the replica's Raft
// configuration at that index. The method checks that the replica has applied nothing beyond its own removal. If conf
// is new, it also checks that etcd allows each member's store to hold a replica.
func (b *membership) applied(n *node, p *progress, conf fsm.Configuration, index uint64) {
	if !slices.Equal(p.conf.Voters, conf.Voters) {
		p.former = electorate{p.conf.Voters, point{index, p.sequence}}
	}
	p.conf = conf
	row := n.rows[p.shard]
	if row == nil {
		return
	}
	own := ident.PeerID(row.Peer)
	if conf.Has(own) {
		b.caughtUp[own] = true
	}
	if conf.Left(own) {
		// The replica was removed from the shard at conf.Index. Check that it has applied no later entry.
		//
		// There is one exception. A replica can be removed while it waits for its first snapshot. It may still
		// install that snapshot, whose index (p.since) can be higher.
		if index > max(conf.Index, p.since) {
			b.world.fail("store %v applies shard %v up to %d, and its replica %v has left at %d", n.id, p.shard, index, own, conf.Index)
		}
		if _, known := n.leftAt[own]; !known {
			n.leftAt[own] = b.world.now
		}
	}
	is := confOf{p.generation, conf}
	switch newest := b.newest[p.shard]; {
	case !is.after(newest):
	case p.generation < b.world.pd.generation(p.shard): // ignore a generation that has been replaced
	// Skip a shard for which etcd lists no stores. It is either the child of a split that may still be abandoned, or
	// a split's parent that is being dropped.
	case len(b.world.pd.records[p.shard-1].Stores) == 0:
	default:
		b.checkNewConf(p.shard, newest, is)
	}
}

// checkNewConf runs the first time that any replica applies a Raft configuration. It records the shard's new members.
// It fails the run if a removed replica ID has returned, or if etcd does not allow a member's store to hold a
// replica.
func (b *membership) checkNewConf(id ident.ShardID, former, conf confOf) {
	if former.generation < conf.generation {
		b.startGeneration(id)
	}
	b.checkVoters(id, former, conf)
	b.newest[id] = conf
	members := conf.Members()
	for _, name := range former.Members() {
		if !slices.Contains(members, name) {
			b.left[name] = departure{id, conf.Index}
		}
	}
	if !conf.Joint() {
		b.world.members(id, conf.Voters)
	}
	b.world.tracef("shard %v has the members %v since %d, under the fence %v", id, members, conf.Index, conf.Fence)
	if conf.Joint() && b.world.network.faulty && b.world.odds(0.2) {
		// Crash a member soon, while the configuration is joint. That exposes code that counts quorums wrongly.
		n := b.world.nodes[pick(b.world, members...).Store()-1]
		n.crashAfterSends = 1 + b.world.rng.IntN(15)
	}
	for _, name := range members {
		if _, left := b.left[name]; left {
			b.world.fail("%v has left shard %v, and is a member again", name, id)
		}
		if !b.mayHave(id, name.Store()) {
			b.world.fail("%v is a member of shard %v, and its store may have none", name, id)
		}
	}
}

// startGeneration updates the list of removed members after a recovery. The recovery discards all entries after the
// base index, so the removals in those entries no longer count.
func (b *membership) startGeneration(id ident.ShardID) {
	base := b.world.pd.records[id-1].Formation.GetBaseIndex()
	maps.DeleteFunc(b.left, func(_ ident.PeerID, d departure) bool { return d.shard == id && d.index > base })
}

// This method updates w.shape.members, the simulator's list of the stores that hold a shard's voters. It leaves the
// list unchanged if the voters are still on the same stores.
func (w *World) members(id ident.ShardID, voters []uint64) {
	was := w.shape.members[id-1]
	var at []int
	stay := len(was) == len(voters)
	for _, p := range voters {
		m := int(ident.PeerID(p).Store()) - 1
		at = append(at, m)
		stay = stay && slices.Contains(was, m)
	}
	if !stay {
		w.shape.members[id-1] = at
	}
}

// mayHave reports whether the shard's record in etcd allows a store to hold a replica.
func (b *membership) mayHave(id ident.ShardID, store ident.StoreID) bool {
	record := b.world.pd.records[id-1]
	// If the shard is a split's child that has not taken over yet, use the parent's list of stores.
	if record.Parent != 0 && record.Generation == 0 {
		parent := b.world.pd.records[record.Parent-1]
		return parent.Split.Pending() && parent.Split.HasChild(record.Id) && slices.Contains(parent.Stores, uint64(store))
	}
	return slices.Contains(record.Stores, uint64(store))
}

// checkDropped checks that it is safe to remove a store from a shard's record in etcd. The store must be absent from:
//   - the shard's newest Raft configuration
//   - each voter's last synced configuration, because a voter can fall back to it after a power failure
func (b *membership) checkDropped(id ident.ShardID, store ident.StoreID) {
	b.dropped[ident.PeerID(b.world.nodes[store-1].rows[id].GetPeer())] = true
	conf := b.newest[id]
	if on(conf.Members(), store) {
		b.world.fail("store %v is dropped from shard %v, and a member of it", store, id)
	}
	for _, voter := range conf.Voters {
		n := b.world.nodes[ident.PeerID(voter).Store()-1]
		if row := n.rows[id]; row == nil || row.Peer != voter {
			continue
		}
		if durable := n.reached(id).durableConf; on(durable.Members(), store) {
			b.world.fail("store %v is dropped from shard %v, and a crash takes voter %v back to %d, where it is a member",
				store, id, ident.PeerID(voter), durable.Index)
		}
	}
}

func on(members []ident.PeerID, store ident.StoreID) bool {
	return slices.ContainsFunc(members, func(p ident.PeerID) bool { return p.Store() == store })
}

// checkDiscarded checks that a store discards a replica only if the shard no longer needs it.
func (b *membership) checkDiscarded(n *node, id ident.ShardID) {
	row := n.rows[id]
	if row == nil {
		return
	}
	b.world.tracef("store %v discards %v of shard %v", n.id, ident.PeerID(row.Peer), id)
	b.world.mark('D', uint64(n.id), uint64(id))
	if b.mayHave(id, n.id) && !b.obsolete(n, row) {
		b.world.fail("store %v discards its replica of shard %v, and may still be needed", n.id, id)
	}
	if row.State == localpb.ReplicaState_REPLICA_STATE_RUNNING && n.reached(id).index > 0 {
		b.checkCopies(n, id)
	}
	delete(n.rows, id)
}

// obsolete reports whether the shard no longer needs a replica. That is so in four cases:
//   - The replica does not vote, and its store has left the shard's record before it has entered it again.
//   - The replica is only reserved: it has an ID but no data.
//   - The replica is an unfinished copy for a split's child, and etcd shows that the child has already started.
//   - The replica belongs to an old generation, and its store is not a member of the newest generation.
func (b *membership) obsolete(n *node, row *localpb.Replica) bool {
	is := row.Shard.Generation
	switch row.State {
	case localpb.ReplicaState_REPLICA_STATE_RESERVED:
		return true
	case localpb.ReplicaState_REPLICA_STATE_BUILDING:
		return b.world.pd.generation(ident.ShardID(row.Shard.Id)) > 0
	case localpb.ReplicaState_REPLICA_STATE_SEALED:
		is = row.Seal.Generation
	case localpb.ReplicaState_REPLICA_STATE_RUNNING, localpb.ReplicaState_REPLICA_STATE_UNSPECIFIED:
	}
	id := ident.ShardID(row.Shard.Id)
	records, newest := b.world.pd.generation(id), b.newest[id]
	if peer := ident.PeerID(row.Peer); b.dropped[peer] && !newest.Votes(peer) {
		return true
	}
	return is < records && newest.generation == records && !on(newest.Members(), n.id)
}

// checkRemovedSender checks that a replica neither leads nor campaigns after applying its removal. The check begins a
// second after the removal, so that the replica's worker has time to learn of it.
func (b *membership) checkRemovedSender(n *node, e *transport.Envelope) {
	at, left := n.leftAt[e.From]
	if !left || b.world.now-at < second || e.Join {
		return
	}
	switch e.Message.Type {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgTimeoutNow:
		b.world.fail("%v of store %v sends %v, and has left shard %v at %v", e.From, n.id, e.Message.Type, e.Shard, at)
	}
}

// noteRow notes that the store has written the metadata record (row) of its replica of a shard. A nil row means that
// the store has deleted the record.
func (n *node) noteRow(id ident.ShardID, row *localpb.Replica) {
	if row == nil {
		n.world.membership.checkDiscarded(n, id)
		return
	}
	n.rows[id] = row
}

// shardIn returns the shard whose replica uses the given space on this store, or 0 if there is none.
func (n *node) shardIn(s engine.Space) ident.ShardID {
	for id, row := range n.rows {
		if engine.Space(row.Space) == s {
			return id
		}
	}
	return 0
}

// DropSpace drops a space from the engine and from the simulator's records.
func (t tap) DropSpace(s engine.Space) error {
	delete(t.node.badBlocks, s)
	if err := t.Engine.DropSpace(s); err != nil {
		return err
	}
	t.node.retire(uint32(s))
	return nil
}

// retire notes that no replica uses a space any longer. It saves how far the space's replica had applied its log, in
// node.discarded. The checker needs that position if the store later sends a response from that replica.
func (n *node) retire(space uint32) {
	if p := n.spaces[space]; p != nil {
		n.discarded[p.shard] = p
	}
	delete(n.spaces, space)
}

// track records the progress of a new space, which replaces any former space of the same shard.
func (n *node) track(space uint32, p *progress) {
	for s, former := range n.spaces {
		if former.shard == p.shard {
			n.retire(s)
		}
	}
	n.spaces[space] = p
}
