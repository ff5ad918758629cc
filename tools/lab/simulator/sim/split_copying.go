package sim

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// These scenarios disturb a split before the parent shard hands its keys to the children.

func firstLevel(w *World, _ *shape) { w.releases.ofNewShards = level.First }

// splitFromFirstLevel tests that record versions do not jump when a shard splits (S5). It uses a shard that was
// created at the first feature level, where versions are derived from the generation. The children of a split get a
// new generation, which must not affect their versions.
func splitFromFirstLevel(s *scene) {
	c := newClient(s.World, 1000)
	s.write(c, &operation{key: "1/old"})
	before := c.known["1/old"].version
	s.expect("the versions derive from the generation", before>>48 == uint64(s.pd.generation(targetShard)))
	s.castRoles()
	s.begin()
	s.awaitEnded()
	s.write(c, &operation{key: "1/old"})
	after, writes := c.known["1/old"].version, len(s.checker.history(s.checker.home(targetShard, "1/old")).effects)
	s.expect("versions grow by one for each write", before < after && after-before < uint64(writes))
}

// crashWhileCopying kills a store during a split, while the store is still copying the parent's data to the children.
// That attempt at the split must be abandoned, and the next attempt must succeed (S8).
func crashWhileCopying(s *scene) {
	s.castRoles()
	victim := pick(s.World, s.nodes...)
	victim.pause(copierLoop)
	s.begin()
	s.awaitStage(victim, pdpb.SplitStage_SPLIT_STAGE_COPYING)
	victim.crash()
	victim.start()
	s.awaitState(stateVoid)
	s.begin()
	s.awaitEnded()
}

// In a split, a store first copies the parent's data to the children. It then follows the parent, that is, replays
// the parent's newer writes to the children.
//
// crashWhileFollowing kills a store that still has writes to replay. After its restart the store must resume the
// replay, so that the split need not start over (S10).
func crashWhileFollowing(s *scene) {
	s.castRoles()
	// Choose the leader as the store to crash. The crash must come after the store has applied a write to the parent
	// shard, but before it copies that write to the children. A follower does both in the same turn, which leaves no
	// such moment.
	victim, slow := s.leader, s.followers[0]
	slow.pause(copierLoop)
	s.begin()
	s.awaitStage(victim, pdpb.SplitStage_SPLIT_STAGE_COPIED)
	c := newClient(s.World, 1000)
	s.write(c, &operation{key: "1/lasting/t", ttl: 60_000})
	s.write(c, &operation{key: s.newKey(targetShard)})
	s.focusClients()
	s.await("the store has writes to replay", func() bool { return victim.reportOf(targetShard).GetSplit().GetBacklogBytes() > 0 })
	victim.crash()
	victim.start()
	s.spreadClients()
	slow.resume(copierLoop)
	s.awaitEnded()
	s.awaitReported("all stores run the children", func() bool { return s.runsChildren(s.nodes...) })
}

// copiesThatDiffer gives one replica a record that the others lack. A split of the shard must then detect the
// difference and be abandoned (S9).
func copiesThatDiffer(s *scene) {
	s.castRoles()
	s.quiet()
	damaged, key := s.followers[0], keys.AppendData(nil, []byte("1/stray"))
	space := engine.Space(damaged.rows[targetShard].Space)
	s.splits.damaged = true
	damaged.tamper(func(b engine.Batch) { b.Put(space, key, []byte("stray")) })
	s.begin()
	s.awaitState(stateVoid)
	s.expect("the split is given up because of the difference", s.parent().Split.Diverged)
	damaged.tamper(func(b engine.Batch) { b.Delete(space, key) })
	s.splits.damaged = false
	s.resumeClients()
}

// tamper changes a store's data without the knowledge of the store or the checker.
func (n *node) tamper(fill func(engine.Batch)) {
	b := n.engine.NewBatch()
	defer b.Release()
	fill(b)
	if err := n.engine.Commit(b, true); err != nil {
		n.world.fail("change the data of store %v: %v", n.id, err)
	}
}

// rejoinBeforeTheEnd delays EndShard. Meanwhile a follower rejoins with a new replica ID. The delayed instruction was
// meant for the former members, so it must have no effect. The next EndShard must succeed (S12).
func rejoinBeforeTheEnd(s *scene) {
	s.makeReady()
	victim := s.followers[0]
	s.restartWithoutLogs(victim)
	s.awaitReported("the store has rejoined", func() bool { return s.leader.hasVoter(victim.reportOf(targetShard)) })
	s.end()
	s.advance(60 * millisecond)
	s.expect("an EndShard for the former members has no effect", !s.leader.hasEnded())
	s.holding = false
	s.awaitEnded()
}
