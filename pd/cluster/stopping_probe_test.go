package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func (w *world) probeAll() []string { return []string{w.probe(1), w.probe(2), w.probe(3)} }

// needSnapshots lets the shard's leader, which is on the store with the shard's number, report those followers.
func (w *world) needSnapshots(shard int, stores ...int) {
	leader := running(shard, shard, shard, 1)
	for _, s := range stores {
		leader.NeedsSnapshot = append(leader.NeedsSnapshot, reserved(shard, s).Peer)
	}
	w.report(shard, false, leader)
}

func (w *world) fallBehind(shard, store int) {
	leader := running(shard, shard, shard, 1)
	leader.Commit = 2 * caughtUpEntries
	leader.Followers = []*pdpb.FollowerProgress{{Peer: reserved(shard, store).Peer}}
	w.report(shard, false, leader)
}

func TestNoProblemsMakeTwoStoresUnready(t *testing.T) {
	problems := []*pdpb.StoreStats{{DiskLow: true}}
	for _, kind := range pdpb.ProblemKinds() {
		problems = append(problems, withProblem(kind))
	}
	for _, first := range problems {
		for _, others := range problems {
			w := formed(t)
			w.reportStats(1, first)
			w.reportStats(2, others)
			w.reportStats(3, others)
			// Store 1 is held only if it alone keeps another store from stopping.
			want := "[ready ready ready]"
			if w.SafeToStop(1, w.now) == nil && w.SafeToStop(2, w.now) != nil {
				want = "[held ready ready]"
			}
			w.wants(w.probeAll(), want)
		}
	}
}

func TestAStoreThatCatchesUpAmongFullDisksIsUnready(t *testing.T) {
	w := formed(t)
	for s := 1; s <= 3; s++ {
		w.reportStats(s, &pdpb.StoreStats{DiskLow: true})
	}
	w.fallBehind(1, 3)
	w.wants(w.probeAll(), "[ready ready held]")
	w.fallBehind(2, 1) // as under too many writes
	w.wants(w.probeAll(), "[ready ready ready]")
}

func TestAnImpairedStoreIsReadyWhileItsNeighbourIsDown(t *testing.T) {
	w := formed(t)
	w.reportStats(2, &pdpb.StoreStats{DiskLow: true})
	w.wants(w.probe(2), "held")
	w.hearOnly(1, 2)
	w.wants(w.probe(2), "ready")
}

func TestMissingCopiesHoldSeveralStoresOnlyToProtectTheLastOne(t *testing.T) {
	w := formed(t)
	w.needSnapshots(1, 2)
	w.needSnapshots(2, 3)
	w.wants(w.probeAll(), "[ready held ready]")
	w.needSnapshots(1, 2, 3)
	w.wants(w.probeAll(), "[ready held held]")
}

func TestAShardWithoutALeaderMakesNoStoreUnready(t *testing.T) {
	w := dark(t)
	w.wants(w.probeAll(), "[ready ready ready]")
}

func TestOneStoreIsUnreadyWhileARecoveredShardHasOneCopy(t *testing.T) {
	w := dark(t)
	w.resolveOnce()
	w.report(1, false, told(1, 12, 5))
	w.report(2, false, told(2, 10, 5))
	w.report(3, false, told(3, 10, 5))
	w.resolveOnce()
	for range 10 {
		w.pass(time.Second)
		for s := 1; s <= 3; s++ {
			w.report(s, false, running(2, s, 2, 1))
		}
	}
	w.wants(w.probeAll(), "[ready held ready]")
}

func TestAnElectionMakesNoStoreReady(t *testing.T) {
	w := formed(t)
	w.needSnapshots(1, 3)
	w.hearOnly(1, 2, 3)
	w.report(1, false, running(1, 1, 0, 2))
	w.wants(w.probe(3), "unknown")
}
