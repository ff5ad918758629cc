package sim

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// canLoseWindow reports whether this run's parameters suit the scenario lostWindow.
//
// Leases must be off, because the scenario needs reads to trigger frequent heartbeats. The log must not be tiny, or
// the follower would simply get a snapshot.
func (w *World) canLoseWindow() bool {
	s := &w.shape
	return !s.early && !s.leases && !s.tinyLog && !s.largeValues && !s.quorumLoss && s.replicas >= 3
}

// lostWindow tests that a busy leader notices lost appends (R42). A leader may have only a limited number of appends
// in flight to a follower (the window). The scenario drops the appends to one follower until the window is full.
//
// It then repairs the link, while reads and writes continue. Despite this load, the leader must soon send the
// follower a new append or a snapshot.
func lostWindow(w *World) {
	// The scenario tests a leader that is never idle. So shorten the delays enough for the leader to commit a write
	// and confirm a read in every Raft tick.
	w.shape.latency, w.shape.workerDelay, w.shape.syncDelay = 500*microsecond, 100*microsecond, 500*microsecond
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	victim, term := followers[0], w.termOf(leader)
	losing, probed, lastEntryAt := true, false, w.now
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		if m.Shard != targetShard || l.to != victim.id || m.Message.Type != raftpb.MsgApp {
			return deliver
		}
		if len(m.Message.Entries) > 0 {
			lastEntryAt = w.now
		}
		if losing {
			return drop
		}
		probed = true
		return deliver
	}
	defer w.network.heal()
	deposed := func() bool { return w.leader(targetShard) != leader || w.termOf(leader) != term }
	if !w.loadUntil(leader, 5*second, func() bool { return deposed() || w.now-lastEntryAt > 5*tick }) {
		return
	}
	losing = false
	healedAt := w.now
	if !w.loadUntil(leader, 15*tick, func() bool { return deposed() || probed || leader.sending > 0 }) {
		w.fail("store %v gets no append of shard %v under load, %v after its appends were lost", victim.id, targetShard, w.now-healedAt)
	}
}

// loadUntil writes and reads at a store several times in each tick. It reports whether the condition became true
// within the time limit.
func (w *World) loadUntil(n *node, limit Time, holds func() bool) bool {
	for end := w.now + limit; w.now < end && w.failure == ""; {
		if holds() {
			return true
		}
		for _, kind := range []operationKind{put, get} {
			c := newClient(w, 1002)
			c.pinnedStore = n.id
			c.do(&operation{shard: targetShard, kind: kind, key: fmt.Sprint("1/", w.rng.IntN(w.shape.keys))}, func(*operation) {})
		}
		w.advance(w.between(2*millisecond, 4*millisecond))
	}
	return false
}
