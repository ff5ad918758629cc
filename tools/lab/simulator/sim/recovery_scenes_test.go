package sim

import (
	"testing"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The model of recovery (tools/lab/model) has found these ways to lose what a missing store has shown to a client.
func TestRecoveryWithoutAStoreKeepsWhatItHasShown(t *testing.T) {
	for name, reach := range map[string]func(w *World) bool{
		"a read outlasts its term":       readOutlastsItsTerm,
		"the only voter left is missing": onlyVoterIsMissing,
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(1, memoryDir(t), nil)
			for s := &w.shape; !s.quorumLoss || !s.moves || s.replicas != 3 || s.early || s.tinyLog || s.leases || s.disk; s = &w.shape {
				w = newWorld(w.seed+1, memoryDir(t), nil)
			}
			defer w.stop()
			w.shape.speedUp()
			w.shape.sync = store.SyncInterval // in the default mode, no store shows what only it has
			reached := false
			w.runPhases(scenario{act: func(w *World) {
				w.advance(200 * millisecond)
				w.clientsPaused = true
				w.advance(100 * millisecond)
				reached = reach(w)
			}})
			if w.failure != "" || !reached {
				t.Errorf("seed %d: reached is %v; %s", w.seed, reached, w.failure)
			}
		})
	}
}

// readOutlastsItsTerm delays a confirmed read until its store, now a follower, has applied a write that
// the new leader has not. The read must not show that write, because the recovery lacks it (R12b).
func readOutlastsItsTerm(w *World) bool {
	missing, followers := w.roles()
	leader := followers[0]
	missing.stall(readerLoop, 150*millisecond)
	reader := newClient(w, 1001)
	reader.pinnedStore = missing.id
	reader.do(&operation{shard: targetShard, kind: get, key: "1/0", patient: true}, func(*operation) {})
	w.advance(20 * millisecond)
	w.instruct(missing, &pdpb.Order{Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{
		To: leader.reportOf(targetShard).Peer, ConfIndex: missing.reportOf(targetShard).ConfIndex,
	}}})
	w.advance(50 * millisecond)
	for _, n := range followers {
		n.stall(applierLoop, second)
	}
	writer := newClient(w, 1000)
	writer.pinnedStore = leader.id
	writer.do(&operation{shard: targetShard, kind: put, key: "1/0"}, func(*operation) {})
	ahead := w.until(70*millisecond, func() bool { return missing.reached(targetShard).sequence > leader.reached(targetShard).sequence })
	ahead = ahead && missing.stalled(readerLoop) && w.leader(targetShard) == leader
	w.advance(100 * millisecond)
	missing.crash()
	return ahead && w.recoversFrom(followers)
}

// onlyVoterIsMissing removes two of three voters in turn. Only the third applies the last end, elects
// itself without a vote of the others, and acknowledges a write. The recovery must wait for it (R22).
func onlyVoterIsMissing(w *World) bool {
	leader, followers := w.roles()
	removed, missing := []*node{leader, followers[0]}, followers[1]
	s := &scene{World: w, leader: leader}
	missing.mute = true
	followers[0].stall(applierLoop, 2*second)
	s.change(followers[0].changeOf(pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE))
	w.advance(betweenChanges)
	s.change(leader.changeOf(pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE))
	w.until(second, func() bool { conf := leader.reached(targetShard).conf; return len(conf.Voters) == 1 && conf.Joint() })
	leader.stall(applierLoop, 2*second)
	w.until(second, func() bool {
		return len(missing.reached(targetShard).conf.Members()) == 1
	})
	for _, n := range removed {
		n.crash()
	}
	w.until(second, missing.claimsToLead)
	acknowledged := false
	writer := newClient(w, 1000)
	writer.pinnedStore = missing.id
	writer.do(&operation{shard: targetShard, kind: put, key: "1/0"}, func(o *operation) { acknowledged = o.outcome == answered })
	w.advance(100 * millisecond)
	return acknowledged && !w.recoversFrom(removed) && w.pd.sealing(targetShard)
}

// recoversFrom restarts stores without their logs, and reports whether targetShard gets a new generation.
func (w *World) recoversFrom(stores []*node) bool {
	before := w.pd.generation(targetShard)
	for _, n := range stores {
		n.crash()
		n.loseLog()
	}
	for _, n := range stores {
		n.start()
	}
	return w.until(3*second, func() bool { return w.pd.generation(targetShard) > before })
}
