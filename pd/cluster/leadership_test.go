package cluster

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// wantsLeader checks that all that the driver shows agrees on whether store 1 leads shard 1.
func (w *world) wantsLeader(want bool) {
	w.Helper()
	var led uint32
	for _, s := range w.ShardStatuses(nil, w.now) {
		if s.Route.Leader != 0 {
			led++
		}
	}
	w.wants(w.Summary(w.now).ShardsWithLeader, led)
	w.wants(w.ShardStatuses(nil, w.now)[0].Route.Leader != 0, want)
	w.wants(w.StoreStatuses(w.now)[0].Leaders == 1, want)
	w.wants(w.Recovery(1, nil, w.now).Obstacle == "it has a leader", want)
}

// loneLeader is the report of shard 1 on store 1, which has data and has not noticed that it is alone.
func loneLeader() *pdpb.ReplicaReport {
	r := running(1, 1, 1, 1)
	r.Applied = 5
	return r
}

func TestALeaderWhoseFollowersAreDeadIsNoLeader(t *testing.T) {
	w := formed(t)
	w.passWithLinks(10, reportedLinks{1: refusedBy(3), 2: refusedBy(3)})
	w.wantsLeader(true)
	w.report(1, false, loneLeader(), running(2, 1, 0, 1))
	w.passWithLinks(11, reportedLinks{1: slices.Concat(refusedBy(2), refusedBy(3))})
	w.wantsLeader(false)
	w.wants(w.Recovery(1, []ident.StoreID{2, 3}, w.now).Obstacle, "")
}

func TestALeaderWhoseFollowersAreRemovedIsNoLeader(t *testing.T) {
	w := formed(t)
	for _, id := range []uint64{2, 3} {
		w.ApplyStore(&metapb.Store{Id: id, State: metapb.StoreState_STORE_STATE_REMOVED}, 100+id)
	}
	w.wantsLeader(false)
	w.succeed()
	w.connect(1, 1)
	w.report(1, true, loneLeader(), running(2, 1, 0, 1))
	w.wants(w.Recovery(1, []ident.StoreID{2, 3}, w.now).ObstacleKind, pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_TOO_EARLY)
	w.passWithLinks(6, reportedLinks{1: nil})
	w.wantsLeader(false)
	w.wants(w.Recovery(1, []ident.StoreID{2, 3}, w.now).Obstacle, "")
}

func TestFollowersThatAreOnlyCutOffFromTheDriverStillCount(t *testing.T) {
	w := formed(t)
	w.passWithLinks(60, reportedLinks{1: nil})
	w.wantsLeader(true)
	w.wants(w.Recovery(1, []ident.StoreID{2, 3}, w.now).Obstacle, "it has a leader")
}

func TestALeaderThatIsOnlyCutOffFromTheDriverStillCounts(t *testing.T) {
	w := formed(t)
	w.passWithLinks(60, reportedLinks{3: nil})
	w.wantsLeader(true)
	w.report(3, false, running(1, 3, 0, 1))
	w.wantsLeader(false)
}

func TestANewDriverBelievesALeaderWhoseFollowersHaveNotReported(t *testing.T) {
	w := formed(t)
	w.succeed()
	w.connect(1, 1)
	w.report(1, true, running(1, 1, 1, 1), running(2, 1, 2, 1))
	w.wants(w.Summary(w.now).ShardsWithLeader, 1)
	w.wants(w.Recovery(1, nil, w.now).Obstacle, "it has a leader")
}
