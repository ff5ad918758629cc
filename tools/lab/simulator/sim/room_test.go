package sim

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/pd/health"
)

// runRoomScenes plays a scene in which the second store's disk cannot hold two copies of a shard.
func runRoomScenes(t *testing.T, play func(damageScene)) {
	t.Helper()
	runDamageScenesIn(t, 1, func(s damageScene) {
		s.shape.quorumLoss = true
		s.second.smallDisk.on = true
		play(s)
		s.second.smallDisk.on = false
	}, withDefaultDurability)
}

func (s damageScene) awaitStep(what string, reached func() bool) {
	if !s.until(30*second, reached) {
		s.fail("expected that %s; health says %q of %v", what, health.Issues(s.pd.newest().view.Inspect(s.wallTime())), s.reportOf(s.second))
	}
}

func (s damageScene) awaitOtherCopy(former uint32) {
	s.awaitStep("the second store has a new copy", func() bool {
		r := s.reportOf(s.second)
		return r.GetCopy() != former && r.GetLeader() != 0 && r.Applied > 0 && r.Suspended == ""
	})
}

func TestACopyMakesRoomForItsRebuildDespiteASecondFault(t *testing.T) {
	slowtest.Skip(t)
	steps := map[string]func(damageScene) bool{
		"sealed": func(s damageScene) bool { return s.second.rows[targetShard].Seal != nil },
		"empty":  func(s damageScene) bool { return s.second.reached(targetShard).index == 0 },
	}
	faults := map[string]func(damageScene){
		"no fault":               func(damageScene) {},
		"its store crashes":      func(s damageScene) { s.second.crash() },
		"its store loses power":  func(s damageScene) { s.second.machineCrash() },
		"the leader loses power": func(s damageScene) { s.first.machineCrash() },
		"all lose power": func(s damageScene) {
			for _, n := range s.nodes {
				n.machineCrash()
			}
		},
	}
	for step, reached := range steps {
		for fault, strike := range faults {
			t.Run(step+", and "+fault, func(t *testing.T) {
				runRoomScenes(t, func(s damageScene) {
					former := s.reportOf(s.second).Copy
					s.suspend(s.second, true)
					s.awaitStep("the replica is "+step, func() bool { return reached(s) })
					strike(s)
					for _, n := range s.nodes {
						n.start()
					}
					s.awaitOtherCopy(former)
					if kept := s.second.store.Kept.List(); len(kept) > 0 {
						s.fail("the store has kept %v", kept)
					}
				})
			})
		}
	}
}

func TestACopyMakesNoRoomWhileTheShardNeedsIt(t *testing.T) {
	runRoomScenes(t, func(s damageScene) {
		former := s.reportOf(s.second)
		s.third.crash()
		s.suspend(s.second, true)
		s.expect("it lacks room", func() bool { return s.reportOf(s.second).RoomNeeded > 0 })
		s.clientsPaused = true
		if s.poll(5*second, func() bool { return s.reportOf(s.second).GetPeer() != former.Peer }) {
			s.fail("the replica was stopped, although the shard has no majority without it")
		}
		s.third.start()
		s.awaitOtherCopy(former.Copy)
	})
}

func TestACopyMakesRoomAfterItHasMissedARecovery(t *testing.T) {
	runRoomScenes(t, func(s damageScene) {
		former := s.reportOf(s.second).Copy
		s.second.machineCrash()
		s.awaitWrites(20, second)
		for _, n := range []*node{s.first, s.third} {
			n.machineCrash()
			n.start()
		}
		s.awaitStep("the shard recovers", func() bool { return s.leader(targetShard) != nil })
		s.first.engine.LoseJournal()
		s.third.engine.LoseJournal()
		s.second.start()
		s.awaitStep("the sealed replica lacks room", func() bool {
			r := s.reportOf(s.second)
			return r.GetRoomNeeded() > 0 && r.Epoch.Generation == 1
		})
		s.awaitOtherCopy(former)
	})
}
