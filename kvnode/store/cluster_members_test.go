package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

const (
	addVoter   = pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER
	addLearner = pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER
	remove     = pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE
)

// promised is shard 1 of generation 1, which may have voters on the stores.
func promised(stores ...uint64) *metapb.Shard {
	return &metapb.Shard{Id: 1, Version: 1, Generation: 1, Stores: stores}
}

// report is what a store says of shard 1, an empty report if nothing.
func (c *cluster) report(id ident.StoreID) *pdpb.ReplicaReport {
	for _, r := range c.stores[id].Report() {
		if r.Shard == 1 {
			return r
		}
	}
	return &pdpb.ReplicaReport{}
}

// create makes an empty replica of shard 1 and returns its ID.
func (c *cluster) create(id ident.StoreID, stores ...uint64) uint64 {
	c.t.Helper()
	c.eventually("a replica waits", func() bool {
		c.stores[id].Execute(&pdpb.Order{Shard: promised(stores...), Step: &pdpb.Order_Create{Create: &pdpb.Create{}}})
		return c.report(id).State == pdpb.ReplicaState_REPLICA_STATE_WAITING
	})
	return c.report(id).Peer
}

func single(kind pdpb.PeerChangeKind, peer uint64) *pdpb.PeerChange {
	return &pdpb.PeerChange{Kind: kind, Peer: peer}
}

// instructLeader passes an instruction for shard 1 to its leader.
func (c *cluster) instructLeader(instr *pdpb.Order) {
	c.t.Helper()
	instr.Shard = promised()
	c.stores[c.leader()].Execute(instr)
}

// change requests a change on what the leader has applied, until it is applied.
func (c *cluster) change(number uint64, changes ...*pdpb.PeerChange) {
	c.t.Helper()
	planned := c.report(c.leader()).ConfIndex
	c.eventually("the members change", func() bool {
		c.instructLeader(&pdpb.Order{Step: &pdpb.Order_Change{Change: &pdpb.Change{
			ConfIndex: planned, Fence: &metapb.Fence{Term: 9, Number: number}, Changes: changes,
		}}})
		r := c.report(c.leader())
		return r.ConfIndex > planned && len(r.Peers) > 0 && !isJoint(r)
	})
}

func isJoint(r *pdpb.ReplicaReport) bool {
	for _, p := range r.Peers {
		if p.Role == metapb.PeerRole_PEER_ROLE_OUTGOING {
			return true
		}
	}
	return false
}

// discard drops a store's replica of shard 1.
func (c *cluster) discard(id ident.StoreID, peer uint64, stores ...uint64) {
	c.stores[id].Execute(&pdpb.Order{Shard: promised(stores...), Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: peer}}})
}

// followsLeader waits until a follower holds all of the log.
func (c *cluster) followsLeader(peer uint64) {
	c.t.Helper()
	c.eventually("the newcomer has caught up", func() bool {
		l := c.report(c.leader())
		for _, f := range l.Followers {
			if f.Peer == peer {
				return f.Active && f.Match >= l.Commit
			}
		}
		return false
	})
}

// rememberMembers waits until every member has the leader's configuration on its
// disk (R23).
func (c *cluster) rememberMembers() {
	c.t.Helper()
	l := c.report(c.leader())
	c.eventually("all remember who the members are", func() bool {
		for _, p := range l.Peers {
			if r := c.report(ident.StoreID(p.Store)); r.ConfIndex < l.ConfIndex || r.Durable < l.ConfIndex {
				return false
			}
		}
		return true
	})
}

// moved is a cluster of one shard that has moved from store 3 to store 4.
func moved(t *testing.T) (c *cluster, leaver ident.StoreID) {
	t.Helper()
	c = newCluster(t, 1)
	for i := range 50 {
		c.ask(1, putCall(fmt.Sprint("key", i), "v"))
	}
	c.start(4, mem.New(mem.Options{}))
	newcomer := c.create(4, 1, 2, 3, 4)
	c.change(1, single(addLearner, newcomer))
	c.followsLeader(newcomer)
	leaver = c.leader()%3 + 1
	c.followsLeader(c.report(leaver).Peer) // or it might not hear that it leaves
	c.change(2, single(addVoter, newcomer), single(remove, c.report(leaver).Peer))
	return c, leaver
}
