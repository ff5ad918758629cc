package sim

import (
	"testing"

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

// onlyVoterIsMissing removes two of three voters in one change. Only the third applies its end, elects
// itself without a vote of the others, and acknowledges a write. The recovery must wait for it (R22).
func onlyVoterIsMissing(w *World) bool {
	leader, followers := w.roles()
	removed, missing := []*node{leader, followers[0]}, followers[1]
	change := &pdpb.Change{ConfIndex: leader.reportOf(targetShard).ConfIndex, Fence: w.pd.newest().view.NextFence()}
	for _, n := range removed {
		change.Changes = append(change.Changes, single(pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE, n.reportOf(targetShard).Peer))
	}
	missing.mute = true
	followers[0].stall(applierLoop, 2*second)
	w.instruct(leader, &pdpb.Order{Step: &pdpb.Order_Change{Change: change}})
	w.until(second, func() bool { return len(leader.reached(targetShard).conf.VotersOutgoing) > 0 })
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

func (w *World) instruct(n *node, o *pdpb.Order) {
	o.Shard = w.pd.records[targetShard-1].Shard
	d := w.pd.newest()
	d.arrive(n, o, w.pd.loss.copyFor(d))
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
