package sim

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

// In these scenarios a split loses something that it relies on: stores, the data copied for the children, or records
// in etcd (S16 to S18).

// proofOnAFollower tests a recovery that undoes a split. Only one follower has proof of the split: it has applied the
// entry that hands the parent's keys to the children. That follower goes down, and the other stores lose their logs.
// The recovery must restore the parent shard. When the follower returns, it must drop its replicas of the children.
func proofOnAFollower(s *scene) {
	s.makeReady()
	s.quiet()
	away := s.followers[0]
	s.endUnreported(away)
	s.loseAllBut(away)
	s.awaitState(stateVoid)
	s.resumeClients()
	away.start()
}

// endUnreported lets only the store n apply the entry that ends a split's parent and hands its keys to the children.
// It also stops n's reports, so that the driver does not learn of the handover.
func (s *scene) endUnreported(n *node) {
	n.mute = true
	s.advance(2 * reportEvery)
	s.endOnlyOn(n)
}

// loseAllBut crashes one store, which keeps its log. It restarts the other stores without their logs.
func (s *scene) loseAllBut(away *node) {
	away.crash()
	away.mute = false
	s.restartWithoutLogs(s.others(away)...)
}

// proofOnTheLeader tests a recovery while only the leader has proof of a split. The leader alone has applied the
// entry that hands the parent's keys to the children. It goes down, and the other stores lose their logs. The
// parent's recovery must wait until the leader returns and reports the split, unless an administrator forces it
// (R22). If the shard waits for a majority's syncs, the recovery needs no leader, and undoes the split.
func proofOnTheLeader(s *scene) {
	s.makeReady()
	s.quiet()
	s.endUnreported(s.leader)
	s.loseAllBut(s.leader)
	if s.leader.reached(targetShard).stage == command.MajorityOn {
		s.awaitState(stateVoid)
		s.resumeClients()
		s.leader.start()
		return
	}
	s.await("the parent is being sealed", func() bool { return s.parent().sealing() })
	// A recovery normally waits only a short time for a missing store (driverTiming.Grace). Wait longer than that, to
	// show that this recovery does not go ahead without the leader.
	s.advance(600 * millisecond)
	s.expect("the recovery waits", s.state() == stateReady)
	if s.odds(0.3) {
		s.forceRecovery(targetShard)
		s.expect("the forced recovery gives the split up", s.state() == stateVoid)
		s.leader.start()
	} else {
		s.leader.start()
		s.await("the recovery ends", func() bool { return !s.parent().sealing() })
		s.expect("the proof cancels the recovery", s.parent().Split.Ended())
	}
	s.resumeClients()
}

// forceRecovery forces the recovery of a shard, like "miructl shard recover". It waits until the shard has a new
// generation.
func (s *scene) forceRecovery(id ident.ShardID) {
	d, before := s.pd.newest(), s.pd.generation(id)
	s.awaitReported(fmt.Sprintf("shard %v may be recovered", id), func() bool { return d.view.Recovery(id, nil, s.wallTime()).Obstacle == "" })
	s.kept.forced = true
	d.write(d.view.Recovered(id, nil, s.wallTime()))
	s.await(fmt.Sprintf("shard %v is recovered", id), func() bool { return s.pd.generation(id) > before })
}

func shortLog(_ *World, s *shape) { s.tinyLog, s.retain = true, int64(s.workers)*(8<<10) }

// loseCopy makes a follower lose the data that it has copied for a split's children. A store discards that data when
// it installs a snapshot of the parent (S8). So loseCopy lets the follower miss writes until it needs a snapshot.
//
// If the leader still has the missed entries, the follower catches up without a snapshot, and loseCopy tries again.
func (s *scene) loseCopy(n *node) {
	space := n.rows[targetShard].Space
	s.awaitReported("the follower installs a snapshot", func() bool {
		s.missWrites(n)
		return n.rows[targetShard].Space != space
	})
}

// missWrites isolates a follower while the leader takes more writes than its log can hold. It then lets the follower
// catch up.
func (s *scene) missWrites(n *node) {
	c := newClient(s.World, 1000)
	c.pinnedStore = s.leader.id
	s.network.isolate(n.id)
	n.ticksPaused = true // otherwise the follower would campaign
	s.write(c, &operation{key: s.newKey(targetShard)})
	for range 12 {
		s.write(c, &operation{key: "1/large", padding: int(s.shape.retain / 4)})
	}
	s.write(c, &operation{key: "1/large"})
	s.advance(300 * millisecond) // time for the leader to sync its state and truncate its log
	s.network.heal()
	n.ticksPaused = false
	s.quiet()
}

// proofWithoutAnyCopy tests followers that must start a split's children, but have lost the data that they copied for
// them. Both followers apply the parent's final entry, which proves that the split took effect. The leader then goes
// down. The followers must copy the data again from their own replicas of the parent (S17).
func proofWithoutAnyCopy(s *scene) {
	s.makeReady()
	s.quiet()
	for _, n := range s.followers {
		s.loseCopy(n)
	}
	s.leader.pause(applierLoop)
	s.end()
	s.await("both followers have ended", func() bool { return s.followers[0].hasEnded() && s.followers[1].hasEnded() })
	s.leader.crash()
	s.writeToChildren()
	s.resumeClients()
	s.leader.start()
}

// childSealedEarly seals a split's child for a recovery before any store has started that child. A seal is allowed at
// any time (R18). All stores then report an empty replica of the child. The driver must not recover from these
// replicas, or the child's keys would be lost.
func childSealedEarly(s *scene) {
	s.makeReady()
	s.quiet()
	ended := s.followers[0]
	s.loseCopy(ended)
	for _, n := range s.others(ended) {
		n.pause(applierLoop)
	}
	s.advance(s.shape.applierDelay)
	s.end()
	s.awaitEnded()
	child, d := pick(s.World, s.children...), s.pd.newest()
	d.write(d.sealAtRandom(int(child - 1))[0])
	s.awaitReported("the child is sealed without state on all stores", func() bool {
		return !slices.ContainsFunc(s.nodes, func(n *node) bool { return !n.sealedEmpty(child) })
	})
	for _, n := range s.others(ended) {
		n.resume(applierLoop)
	}
	s.writeToChildren()
	s.resumeClients()
}

func (n *node) sealedEmpty(id ident.ShardID) bool {
	r := n.reportOf(id)
	return r.GetState() == pdpb.ReplicaState_REPLICA_STATE_SEALED && r.Applied == 0
}

// childWithoutState tests a split's child whose data is on no running store. Only the leader's store finishes the
// split. It sends the other stores snapshots of one child, and then goes down. The second child must wait until that
// store returns, or until an administrator forces a recovery from the parent's data (S18).
func childWithoutState(s *scene) {
	s.makeReady()
	s.quiet()
	s.endOnlyOn(s.leader)
	s.awaitEnded()
	// Delete the leader's journal. Otherwise the followers would fetch the parent's missing entries from it, and
	// start both children without snapshots.
	s.leader.engine.LoseJournal()
	i := s.rng.IntN(len(s.children))
	sent, missing := s.children[i], s.children[1-i]
	s.network.filter = func(_ link, m *transport.Envelope) verdict {
		if m.Shard == missing {
			return drop
		}
		return deliver
	}
	s.restartWithoutLogs(s.followers...)
	s.await("the followers have one child", func() bool { return s.followers[0].reached(sent).index > 0 && s.followers[1].reached(sent).index > 0 })
	s.leader.crash()
	s.network.heal()
	s.advance(1500 * millisecond) // time for the driver to consider the store gone
	s.expect("the other child waits without state", s.followers[0].sealedEmpty(missing) && s.followers[1].sealedEmpty(missing))
	if s.odds(0.5) {
		s.forceRecovery(missing)
	} else {
		s.leader.start()
	}
	s.writeToChildren()
	s.leader.start()
	s.resumeClients()
}

// etcdOlderThanTheSplit splits a shard, and then starts a new driver with etcd's records from before the split. The
// driver must change no record, drop no replica and begin no split (S5, S22).
func etcdOlderThanTheSplit(s *scene) {
	s.castRoles()
	old := shardRecord{Shard: proto.CloneOf(s.parent().Shard)}
	s.begin()
	s.awaitEnded()
	if s.odds(0.5) {
		s.awaitState(stateDone)
	}
	s.pd.newest().dead = true
	s.writeToChildren()

	records := s.pd.records
	s.pd.records = []shardRecord{old}
	s.pd.lead()
	s.pd.records = records
	d := s.pd.newest()
	d.frozen = true
	s.awaitReported("all stores have reported", func() bool { return len(d.heard) == len(s.nodes) })
	// Wait longer than driverTiming.Leaderless, so that the driver would act on a shard that seems to have no leader.
	s.advance(700 * millisecond)
	now := s.wallTime()
	s.expect("the driver changes no record", len(d.view.Due(now))+len(d.view.Resolutions(now))+len(d.view.SplitSteps(now)) == 0)
	s.expect("the driver begins no split", d.view.MaySplit(targetShard, now) != nil)
	s.writeToChildren()
	d.dead = true
	s.pd.ensureLeader()
}
