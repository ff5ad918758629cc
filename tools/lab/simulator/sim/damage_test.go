package sim

import (
	"testing"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// damageScene is a shard on three stores, under load.
type damageScene struct {
	*World
	first, second, third *node // the first one leads
}

// runDamageScenes plays a scene in several worlds. Damage lasts throughout it.
func runDamageScenes(t *testing.T, play func(damageScene), changes ...func(*shape)) {
	t.Helper()
	runDamageScenesIn(t, 4, play, changes...)
}

func runDamageScenesIn(t *testing.T, worlds int, play func(damageScene), changes ...func(*shape)) {
	t.Helper()
	for seed, runs := uint64(1), 0; runs < worlds; seed++ {
		w := newWorld(seed, memoryDir(t), nil)
		s := &w.shape
		if s.stores != 3 || s.replicas != 3 || s.moves || s.splits || s.quorumLoss || s.early || s.lazy || s.largeValues {
			continue
		}
		runs++
		s.speedUp()
		for _, change := range changes {
			change(s)
		}
		act := func(w *World) {
			w.focusClients()
			w.awaitWrites(20, 5*second)
			leader, followers := w.rolesOfThree()
			play(damageScene{w, leader, followers[0], followers[1]})
		}
		w.runEvent(func() { w.runPhases(scenario{act: act}) })
		w.stop()
		if w.failure != "" {
			t.Fatalf("seed %d: %s", seed, w.failure)
		}
	}
}

func (s damageScene) expect(what string, holds func() bool) {
	if !s.poll(10*second, holds) {
		s.fail("expected that %s", what)
	}
}

func (s damageScene) expectRebuilt(nodes ...*node) {
	for _, n := range nodes {
		s.expect("the damaged copy is replaced", func() bool { return len(n.badBlocks) == 0 })
	}
	s.awaitRebuilds()
}

func (s damageScene) reportOf(n *node) *pdpb.ReplicaReport {
	for _, r := range n.reports() {
		if r.Shard == uint64(targetShard) {
			return r
		}
	}
	return nil
}

func (s damageScene) suspend(n *node, rebuild bool) {
	n.suspendReplica(rebuild)
	s.expect("the replica is suspended", func() bool { return rebuild || s.reportOf(n).Differs })
}

func TestDamagedCopiesAreRebuilt(t *testing.T) {
	for name, choose := range map[string]func(damageScene) []*node{
		"the leader's":     func(s damageScene) []*node { return []*node{s.first} },
		"a follower's":     func(s damageScene) []*node { return []*node{s.second} },
		"two of the three": func(s damageScene) []*node { return []*node{s.first, s.second} },
		"the leader's while a store is down": func(s damageScene) []*node {
			s.third.crash()
			return []*node{s.first}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runDamageScenes(t, func(s damageScene) {
				for _, n := range s.nodes {
					n.mute = true // the placement driver takes no part
				}
				damaged := choose(s)
				for _, n := range damaged {
					n.damageCopy(targetShard, badBlocks{odds: 1})
					if n != s.first { // a follower that only overwrites keys reads nothing until it starts again
						n.crash()
						n.start()
					}
				}
				s.expectRebuilt(damaged...)
			})
		})
	}
}

func TestACopyWithAnUnreadableStateIsRebuilt(t *testing.T) {
	runDamageScenes(t, func(s damageScene) {
		s.first.crash()
		s.first.damageCopy(targetShard, badBlocks{state: true})
		s.first.lost = true
		s.first.start()
		s.expectRebuilt(s.first)
	})
}

// If the simulator took a kept copy for a second replica of its shard, the order of a map would choose between the two,
// and a seed would not repeat.
func TestAKeptCopyIsNotTakenForAReplica(t *testing.T) {
	runDamageScenes(t, func(s damageScene) {
		old := engine.Space(s.first.rows[targetShard].Space)
		s.recoversFrom(s.nodes)
		// The store finds its sealed copy unreadable before it joins the new generation, so it must keep that copy.
		// Its disk has no room for a snapshot, so an empty replica takes the copy's place.
		s.first.crash()
		s.first.badBlocks = map[engine.Space]badBlocks{old: {state: true}}
		s.first.smallDisk.on = true
		s.first.start()
		if !s.until(10*second, func() bool { return s.kept.spaces[keptSpace{s.first.id, old}] }) {
			s.fail("the unreadable copy is not kept")
		}
		if s.first.spaces[uint32(old)] != nil {
			s.fail("the kept copy still counts as a replica")
		}
	}, func(s *shape) { s.quorumLoss, s.disk, s.sync = true, false, store.SyncNever })
}

func TestAGoodCopyThatLacksWritesReplacesNoDamagedOne(t *testing.T) {
	runDamageScenes(t, func(s damageScene) {
		s.third.stall(applierLoop, 2*second)
		s.awaitWrites(20, second)
		s.first.damageCopy(targetShard, badBlocks{odds: 1})
		s.second.damageCopy(targetShard, badBlocks{odds: 1})
		s.expectRebuilt(s.first, s.second) // checkInstalled fails the run if a copy goes back
	})
}

func TestACopyThatDiffersIsKeptButNotUsed(t *testing.T) {
	runDamageScenes(t, func(s damageScene) {
		wrong := s.reportOf(s.first).Copy
		s.suspend(s.first, false)
		s.expect("another replica leads", func() bool { return s.leader(targetShard) != nil && s.leader(targetShard) != s.first })
		s.first.stopNow(false)
		s.first.start()

		// The second store can ask only the first for a snapshot.
		s.network.filter = func(l link, m *transport.Envelope) verdict {
			if m.Want && l.to == s.third.id {
				return drop
			}
			return deliver
		}
		s.clientsPaused = true
		s.advance(second)
		before := s.reportOf(s.second).Copy
		s.suspend(s.second, true)
		s.advance(second)
		if s.reportOf(s.second).Copy != before {
			s.fail("a copy that differs was passed on")
		}
		if r := s.reportOf(s.first); r.Copy != wrong || !r.Differs {
			s.fail("the suspension has ended by itself")
		}

		s.network.filter = nil
		s.suspend(s.first, true)
		s.expect("the command rebuilds it", func() bool { return s.reportOf(s.first).Copy != wrong && s.reportOf(s.first).Suspended == "" })
	})
}
