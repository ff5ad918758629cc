package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAForcedRecoveryNeverStartsFromAnUnreadableState(t *testing.T) {
	unreadable := func(store int) *pdpb.ReplicaReport {
		r := told(store, 0, 0)
		r.Sealed.Suspect = "its applied state is unreadable"
		return r
	}
	w := sealedWorld(t, unreadable(1), unreadable(2), unreadable(3))
	w.wants(w.Recovery(1, nil, w.now).Obstacle, "no store that answers has any state of the shard")

	newer := unreadable(1)
	newer.Epoch.Generation++
	w = sealedWorld(t, newer, told(2, 50, 1), told(3, 40, 1))
	w.wants(w.choose(w.shards[1], w.now).formation == nil, true)
	w.ApplyShard(w.Recovered(1, nil, w.now), w.now)
	w.pass(w.timing.Grace)
	w.wants(w.choose(w.shards[1], w.now).formation.GetBaseIndex(), uint64(50))
}

func TestAnAdministratorMayAcceptALoss(t *testing.T) {
	w := sealedWorld(t, told(2, 5, 5), told(3, 7, 5)) // store 1 led last
	for range 40 {
		w.pass(time.Second)
		w.report(2, false)
		w.report(3, false)
	}
	said := w.Recovery(1, nil, w.now)
	w.wants(said.Obstacle, "")
	if text := strings.Join(said.Loss, "\n"); !strings.Contains(text, "only store 1 had applied") {
		t.Errorf("it may cost %q", text)
	}
	w.ApplyShard(w.Recovered(1, nil, w.now), w.now)
	f := w.resolveOnce()
	w.wants(f.Formation.BaseIndex, 7)
	w.wants(len(f.Formation.Members), 3)
	if !strings.Contains(f.Formation.Loss, "administrator") {
		t.Errorf("loss %q", f.Formation.Loss)
	}
}

func TestAMinorityNeedsTheOthersDeclaredDead(t *testing.T) {
	w := dark(t)
	for range 40 {
		w.pass(time.Second)
		w.report(1, false)
	}
	if said := w.Recovery(1, nil, w.now); !strings.Contains(said.Obstacle, "declare stores 2 and 3 dead") {
		t.Errorf("obstacle %q", said.Obstacle)
	}
	if said := w.Recovery(1, []ident.StoreID{1, 2, 3}, w.now); !strings.Contains(said.Obstacle, "store 1 is declared dead, and it is connected") {
		t.Errorf("obstacle %q", said.Obstacle)
	}
	dead := []ident.StoreID{2, 3}
	said := w.Recovery(1, dead, w.now)
	w.wants(said.Obstacle, "")
	if !strings.Contains(strings.Join(said.Loss, "\n"), "banned") {
		t.Errorf("it may cost %v", said.Loss)
	}
	w.wants(w.Accepted(1, dead, said.Generation, said.Attempt), false)
	w.ApplyShard(w.Recovered(1, dead, w.now), w.now)
	w.wants(w.Accepted(1, dead, said.Generation, said.Attempt), true)
	w.wants(w.Accepted(1, dead[:1], said.Generation, said.Attempt), false)
	w.wants(w.instructions(1), "Seal 1")
	w.report(1, false, told(1, 5, 5))
	w.pass(4 * time.Second)
	w.report(1, false)
	f := w.resolveOnce()
	w.wants(fmt.Sprint(f.Stores, len(f.Formation.Members)), "[1] 1")
}

func TestAShardWithALeaderIsNotRecovered(t *testing.T) {
	w := newWorld(t)
	w.form()
	w.wants(w.Recovery(1, nil, w.now).Obstacle, "it has a leader")
	w.wants(w.Recovery(9, nil, w.now).Obstacle, "there is no shard 9")
}

func TestADryRunCountsTheCommittedEntriesThatTheSurvivorLacks(t *testing.T) {
	w := formed(t)
	leader, survivor := running(1, 1, 1, 1), running(1, 3, 0, 1)
	leader.Commit, survivor.Applied, survivor.LastIndex = 50, 40, 43
	w.report(1, false, leader)
	w.report(3, false, survivor)
	w.passWithLinks(10, reportedLinks{3: nil})
	said := w.Recovery(1, []ident.StoreID{1, 2}, w.now)
	w.wants(fmt.Sprint(said.Survivors, said.LastIndex, said.MissingEntries), "[3] 43 7")
}

func TestARecoveryThatOnlyWaitsForTimeIsNotForced(t *testing.T) {
	base := told(2, 7, 5)
	base.Sealed.MajoritySync = metapb.MajoritySync_MAJORITY_SYNC_ON
	w := sealedWorld(t, base, told(3, 5, 5)) // store 1 led last
	w.shards[1].lastLed = w.now.Add(-time.Minute)
	w.shards[1].lastSeal = w.now
	w.wants(w.choose(w.shards[1], w.now).formation == nil, true)
	w.wants(w.Recovery(1, nil, w.now).ObstacleKind, pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_NEEDLESS)
}
