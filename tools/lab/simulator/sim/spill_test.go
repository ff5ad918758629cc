package sim

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// absence is a run in which a follower misses many times what the logs hold in memory.
type absence struct {
	*World
	leader, other, away *node
}

// runAbsences calls meanwhile before the follower returns, in several worlds. It returns the number
// of snapshots that were installed.
func runAbsences(t *testing.T, meanwhile func(absence)) (snapshots int) {
	t.Helper()
	for seed, runs := uint64(1), 0; runs < 4; seed++ {
		w := newWorld(seed, memoryDir(t), nil)
		s := &w.shape
		if !s.spills || s.stores != 3 || s.moves || s.quorumLoss || s.early || s.lazy || s.largeValues {
			continue
		}
		runs++
		s.speedUp()
		w.runEvent(func() {
			w.runPhases(scenario{act: func(w *World) { snapshots += runAbsence(w, meanwhile) }})
		})
		hasFiles := func(n *node) bool { return len(n.spillFiles()) > 0 }
		if !w.poll(2*second, func() bool { return !slices.ContainsFunc(w.nodes, hasFiles) }) {
			w.fail("spilled entries remain although all replicas have caught up")
		}
		w.stop()
		if w.failure != "" {
			t.Fatalf("seed %d: %s", seed, w.failure)
		}
	}
	return snapshots
}

func runAbsence(w *World, meanwhile func(absence)) (snapshots int) {
	leader, followers := w.rolesOfThree()
	if leader == nil {
		w.fail("the shard has no leader")
		return 0
	}
	a, before := absence{w, leader, followers[0], followers[1]}, w.installed
	w.focusClients()
	a.away.stopNow(true)
	w.awaitWrites(600, 10*second)
	if len(leader.spillFiles()) == 0 {
		w.fail("the leader has spilled nothing")
	}
	meanwhile(a)
	missed := uint64(len(w.checker.history(targetShard).effects))
	a.away.start()
	if !w.until(5*second, func() bool { return a.away.reached(targetShard).sequence > missed }) {
		w.fail("store %v does not catch up", a.away.id)
	}
	return w.installed - before
}

func TestAReturningStoreNeedsNoSnapshot(t *testing.T) {
	for name, meanwhile := range map[string]func(absence){
		"from the same leader":   func(absence) {},
		"from a former follower": func(a absence) { a.leader.crash() },
		"although appends are lost": func(a absence) {
			toLose := 3
			a.network.filter = func(l link, m *transport.Envelope) verdict {
				if l.to != a.away.id || !a.away.up() || m.Shard != targetShard || len(m.Message.Entries) == 0 || toLose == 0 {
					return deliver
				}
				toLose--
				return drop
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if snapshots := runAbsences(t, meanwhile); snapshots > 0 {
				t.Errorf("it has installed %d snapshots", snapshots)
			}
		})
	}
}

func TestDamagedSpilledEntriesCostOnlyASnapshot(t *testing.T) {
	snapshots := runAbsences(t, func(a absence) {
		a.leader.damageSpill()
		a.other.damageSpill()
	})
	if snapshots == 0 {
		t.Error("no damage was noticed")
	}
}
