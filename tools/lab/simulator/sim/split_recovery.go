package sim

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// In these scenarios a split loses the stores, the copies or the records that it relies on (S16 to
// S18).

// proofOnAFollower lets only one follower apply the end of the parent. It then takes that store down, and deletes the
// logs of the other stores. The parent must go on unsplit, and the children must disappear when the follower returns.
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

// endUnreported lets one store apply the parent's end and start the children, without reporting that to the driver.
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

// proofOnTheLeader is like proofOnAFollower, but the only store that has applied the parent's end is the last leader.
// No recovery completes by itself without that store (R22). Either the store returns and shows that the parent has
// ended, or an administrator gives the store up.
func proofOnTheLeader(s *scene) {
	s.makeReady()
	s.quiet()
	s.endUnreported(s.leader)
	s.loseAllBut(s.leader)
	s.await("the parent is being sealed", func() bool { return s.parent().sealing() })
	s.advance(600 * millisecond) // longer than the recovery's grace period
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

// forceRecovery does what miructl shard recover does, and waits for the next generation.
func (s *scene) forceRecovery(id ident.ShardID) {
	d, before := s.pd.newest(), s.pd.generation(id)
	s.awaitReported(fmt.Sprintf("shard %v may be recovered", id), func() bool { return d.view.Recovery(id, nil, s.wallTime()).Obstacle == "" })
	s.kept.forced = true
	d.write(d.view.Recovered(id, nil, s.wallTime()))
	s.await(fmt.Sprintf("shard %v is recovered", id), func() bool { return s.pd.generation(id) > before })
}

func shortLog(_ *World, s *shape) { s.tinyLog, s.retain = true, int64(s.workers)*(8<<10) }

// loseCopy makes a follower install a snapshot of the parent, which discards its copy of the children's data (S8).
// The follower may have to miss writes several times, because the leader keeps its log for a while after an earlier
// snapshot.
func (s *scene) loseCopy(n *node) {
	space := n.rows[targetShard].Space
	s.awaitReported("the follower installs a snapshot", func() bool {
		s.missWrites(n)
		return n.rows[targetShard].Space != space
	})
}

// missWrites keeps a follower away for more writes than the log holds, and lets it catch up.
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

// proofWithoutAnyCopy makes both followers lose their copies of the children's data, and then takes the leader down.
// The followers must copy the children again from their ended replicas of the parent (S17).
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

// childSealedEarly seals a split's child on all stores before any store has started that child. A seal may come at
// any time (R18), and the child must not be recovered from an empty state.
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

// childWithoutState takes down the only store that has applied the parent's end, after that store has sent snapshots
// of one child. The other child must wait for that store, or for a forced recovery from its parent (S18).
func childWithoutState(s *scene) {
	s.makeReady()
	s.quiet()
	s.endOnlyOn(s.leader)
	s.awaitEnded()
	// With this journal, the followers would fetch the entry that ends the parent, and start both children.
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

// etcdOlderThanTheSplit gives a new driver the records from before a split that has ended. The driver must change no
// record, drop no replica and begin no split (S5, S22).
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
	s.advance(700 * millisecond) // longer than a shard may be without a leader
	now := s.wallTime()
	s.expect("the driver changes no record", len(d.view.Due(now))+len(d.view.Resolutions(now))+len(d.view.SplitSteps(now)) == 0)
	s.expect("the driver begins no split", d.view.MaySplit(targetShard, now) != nil)
	s.writeToChildren()
	d.dead = true
	s.pd.ensureLeader()
}
