package sim

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// These scenarios disturb a split while the parent shard stops serving and its children take over.

func logOnDisk(_ *World, s *shape) { s.disk = true }

// splitWithPowerFailure cuts the power of all machines while a split's children take over from their parent, or just
// afterwards. The children must start, and keep the writes that they have acknowledged (S14).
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

// retryAtAChild tests that a write which is retried after a split takes effect only once (S14). The parent shard
// applies the write just before the split, but the response is lost. The retry reaches a child shard, which must
// return the result that the parent saved.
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
			a.tries++ // Simulate a lost response. The client accepts only the response to its latest try, so count one more try.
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

// lateEndShard tests that an outdated EndShard has no effect. The scenario holds it back, abandons the split, and then
// delivers it three times:
//   - at once, while the stores still hold the children's data
//   - during the next attempt at the split
//   - after that attempt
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

// fastWithLeases sets up a run in which a split's parent could wrongly serve an outdated value under its lease. It
// turns leases on, and shortens the simulated delays. A child shard can then elect a leader and commit a write before
// the parent's lease expires.
func fastWithLeases(_ *World, s *shape) {
	s.leases, s.latency = true, millisecond
	s.workerDelay, s.applierDelay, s.syncDelay, s.recorderDelay = 100*microsecond, 100*microsecond, 200*microsecond, 200*microsecond
}

// slowLeaderWithALease tests that the leader of a split's parent serves no outdated value under its lease (S12, S13).
// The scenario keeps that leader from applying the entry that hands the keys to the children. The other stores start
// the children, and a client overwrites a key in one child. Clients then send reads of that key, and new writes, to
// the parent's leader.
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

// endWithoutADriver kills the driver right after the driver has told a split's parent to hand its keys to the
// children. The children must serve anyway. Clients must learn of them from the errors with which the parent refuses
// requests.
func endWithoutADriver(s *scene) {
	s.makeReady()
	s.pd.newest().dead = true
	s.end()
	s.writeToChildren()
	s.expect("etcd does not have the end", s.state() == stateReady)
	s.pd.ensureLeader()
	s.awaitEnded()
}

// slowFollowers tests followers that are told too early to start a split's children. They have not yet applied the
// entry that hands the parent's keys to the children. The followers must keep the data that they have copied for the
// children. Replacing it with snapshots would make the keys unavailable for a long time (S17).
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

// stuckFollower tests a follower that is stuck during a split. It cannot apply the entry that hands the parent's keys
// to the children. After a timeout, its store must discard the data that it has copied for the children, and use
// snapshots instead (S17).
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
