package sim

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// These scenarios disturb a split while its parent ends and its children begin.

func logOnDisk(_ *World, s *shape) { s.disk = true }

// splitWithPowerFailure cuts the power of all machines at one of the steps that end the parent. The children must
// start, and keep the writes that they have acknowledged (S14).
func splitWithPowerFailure(s *scene) {
	s.makeReady()
	s.holding = false
	s.end()
	switch s.rng.IntN(4) {
	case 0:
		s.await("a store has ended", func() bool { return slices.ContainsFunc(s.nodes, (*node).hasEnded) })
	case 1:
		n := pick(s.World, s.nodes...)
		s.await("a child has begun", func() bool { return n.reached(s.children[0]).index > 0 })
	default:
		s.writeToChildren()
	}
	s.powerCut(s.nodes...)
	for _, n := range s.nodes {
		s.after(s.between(0, 50*millisecond), n.start)
	}
	s.awaitState(stateDone)
}

// retryAtAChild loses the response to a write that the parent applies. The child must answer the
// retry from the parent's sessions (S14).
func retryAtAChild(s *scene) {
	s.makeReady()
	c := newClient(s.World, 1000)
	c.pinnedStore = s.leader.id
	o := &operation{shard: targetShard, kind: increment, key: "1/once", began: s.now}
	o.session = &kvpb.Session{Client: c.session.client, Sequence: 1, AnsweredBelow: 1, FirstSentMs: s.clock()}
	s.checker.noteBegin(o)
	a := &attempt{client: c, operation: o, then: func(*operation) {}, open: true}
	s.awaitReported("the parent applies the write", func() bool {
		if o.effect == 0 {
			a.send()
			a.tries++ // this makes the client ignore the response
		}
		return o.effect != 0
	})
	s.end()
	s.awaitEnded()
	c.pinnedStore = 0
	a.send()
	s.await("the retry ends", func() bool { return o.outcome != pending })
	s.expect("a child answers the retry", o.outcome == answered && a.to != targetShard)
}

// lateEndShard delivers the instruction EndShard right after a split is abandoned, while the stores still have their
// copies. It delivers the same instruction again during the next attempt at the split, and once more after that
// attempt.
func lateEndShard(s *scene) {
	s.makeReady()
	s.splits.withholds = func(o *pdpb.Order) bool { return o.GetEndShard() != nil }
	if s.odds(0.5) {
		s.pd.newest().dead = true
		s.pd.ensureLeader()
	}
	d := s.pd.newest()
	next, err := d.view.CancelSplit(targetShard, "by the scenario", s.wallTime())
	s.expect("the split can be cancelled", err == nil && d.write(next))
	s.awaitState(stateVoid)
	s.end()
	s.begin()
	s.awaitState(stateReady)
	s.end()
	s.advance(60 * millisecond)
	s.expect("a late EndShard has no effect", !s.leader.hasEnded())
	s.splits.withholds = nil
	s.awaitEnded()
	s.end()
}

// fastWithLeases turns leases on and shortens delays, so that a split's child can start, elect a leader and commit
// before one lease expires.
func fastWithLeases(_ *World, s *shape) {
	s.leases, s.latency = true, millisecond
	s.workerDelay, s.applierDelay, s.syncDelay, s.recorderDelay = 100*microsecond, 100*microsecond, 200*microsecond, 200*microsecond
}

// slowLeaderWithALease keeps the leader from applying the entry that ends the parent, while the followers' stores
// already serve the children. The old leader then gets writes, and reads of a key that a child has overwritten (S12,
// S13).
func slowLeaderWithALease(s *scene) {
	s.makeReady()
	s.renewLease(s.leader, 50*millisecond)
	s.leader.pause(applierLoop)
	s.end()
	const key = "1/0" // the key that World.read reads
	child := s.children[slices.IndexFunc(s.successors(), func(c *kvpb.Successor) bool { return inRange(c.Range, key) })]
	s.await("the child has a leader", func() bool { return s.World.leader(child) != nil })
	informed := newClient(s.World, 1000)
	informed.pinnedStore, informed.successors[targetShard] = s.World.leader(child).id, s.successors()
	s.write(informed, &operation{key: key})
	for range 4 {
		late := newClient(s.World, 1001)
		late.pinnedStore = s.leader.id
		late.do(&operation{shard: targetShard, kind: put, key: s.newKey(targetShard)}, func(*operation) {})
		s.readOften(s.leader, s.now+5*millisecond, nil)
	}
	s.expect("the leader still leads the parent", s.leader.claimsToLead() && !s.leader.hasEnded())
	s.leader.resume(applierLoop)
	s.awaitEnded()
}

// endWithoutADriver kills the driver once it has sent EndShard. The children must serve, and
// clients must find them from refusals.
func endWithoutADriver(s *scene) {
	s.makeReady()
	s.pd.newest().dead = true
	s.end()
	s.writeToChildren()
	s.expect("etcd does not have the end", s.state() == stateReady)
	s.pd.ensureLeader()
	s.awaitEnded()
}

// slowFollowers tells both followers to start the children before they have applied the parent's end. They must keep
// their copies of the children's data, because fetching snapshots instead would make the keys unavailable for a long
// time (S17).
func slowFollowers(s *scene) {
	s.makeReady()
	told := 0
	s.splits.withholds = func(o *pdpb.Order) bool {
		if o.GetForm() != nil {
			told++
		}
		return false
	}
	snapshots := s.staged
	s.endOnlyOn(s.leader)
	s.await("the followers are told twice to begin", func() bool { return told >= 2*len(s.followers)*len(s.children) })
	for _, n := range s.followers {
		n.resume(applierLoop)
	}
	s.awaitState(stateDone)
	s.expect("no store needs a snapshot", s.staged == snapshots)
}

// stuckFollower keeps a follower from applying the parent's end until it has dropped its copy of the children's data.
// The follower must then get the children by snapshots (S17).
func stuckFollower(s *scene) {
	s.makeReady()
	stuck, snapshots := s.followers[0], s.staged
	stuck.pause(applierLoop)
	s.advance(s.shape.applierDelay)
	s.end()
	s.awaitReported("the follower gives up a copy", func() bool {
		return stuck.reportOf(s.children[0]).GetState() == pdpb.ReplicaState_REPLICA_STATE_SEALED
	})
	stuck.resume(applierLoop)
	s.awaitState(stateDone)
	s.expect("the follower gets a snapshot", s.staged > snapshots)
}
