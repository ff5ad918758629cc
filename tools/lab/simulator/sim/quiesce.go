package sim

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// quiesceScenarios returns the scenarios that let a Raft group quiesce, and then test one event that can wake it.
// They pause the clients, so that nothing else wakes the group.
func quiesceScenarios() []scenario {
	return []scenario{
		{name: "quiesced leader crash", act: quiescedLeaderCrash},
		{name: "quiesced leader restart", act: quiescedLeaderRestart},
		{name: "quiesced follower return", act: quiescedFollowerReturn},
		{name: "quiesced expiry", act: quiescedExpiry},
		{name: "broken link", act: brokenLink},
	}
}

// wakeTimeout is how long a quiesced Raft group may take to wake and elect a leader. It covers two election timeouts
// and a few campaigns.
const wakeTimeout = 1200 * millisecond

// quiesced reports whether the node's replica of targetShard is quiesced.
func (n *node) quiesced() bool { return n.up() && n.stepper.Quiesced(targetShard) }

// awaitQuiesced pauses the clients, and waits until targetShard has quiesced on all given nodes. It returns false after
// a timeout.
func (w *World) awaitQuiesced(nodes ...*node) bool {
	w.clientsPaused = true
	return w.until(1500*millisecond, func() bool {
		for _, n := range nodes {
			if !n.quiesced() {
				return false
			}
		}
		return true
	})
}

// mute keeps a store's replica of targetShard from waking the other replicas. The network drops that replica's
// messages, except for its responses to appends and heartbeats. The replica can thus still follow a leader that
// contacts it. The store itself stays reachable.
func (w *World) mute(n *node) {
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		answers := m.Message.Type == raftpb.MsgAppResp || m.Message.Type == raftpb.MsgHeartbeatResp
		if l.from == n.id && m.Shard == targetShard && !answers {
			return drop
		}
		return deliver
	}
}

// mustElect fails the run unless targetShard soon elects a different leader, in a term after the given one.
func (w *World) mustElect(former *node, term uint64) {
	if !w.until(wakeTimeout, func() bool { l := w.leader(targetShard); return l != nil && l != former && w.termOf(l) > term }) {
		w.fail("shard %v has no leader %v after that of term %d was gone: it is still quiesced", targetShard, wakeTimeout, term)
	}
}

func (w *World) termOf(n *node) uint64 {
	for _, r := range n.reports() {
		if r.Shard == uint64(targetShard) {
			return r.Term
		}
	}
	return 0
}

// quiescedLeader waits until all replicas are quiesced and returns the leader, or nil.
func (w *World) quiescedLeader() (leader *node) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil || !w.awaitQuiesced(append(followers, leader)...) || w.leader(targetShard) != leader {
		return nil
	}
	w.advance(w.between(0, 300*millisecond))
	return leader
}

// quiescedLeaderCrash kills the leader of a quiesced group, and expects an election.
func quiescedLeaderCrash(w *World) {
	if leader := w.quiescedLeader(); leader != nil {
		term := w.termOf(leader)
		leader.crash()
		if w.odds(0.3) {
			leader.refuseConnections()
		}
		w.mustElect(leader, term)
		leader.start()
	}
	w.clientsPaused = false
}

// quiescedLeaderRestart restarts the leader of a quiesced Raft group before the other stores notice its absence. The
// other replicas must wake by themselves and elect a new leader. To keep the restarted replica from waking them, the
// network drops all its messages except responses to appends and heartbeats.
func quiescedLeaderRestart(w *World) {
	if leader := w.quiescedLeader(); leader != nil {
		term := w.termOf(leader)
		leader.crash()
		w.mute(leader)
		leader.start()
		w.mustElect(leader, term)
		w.network.heal()
	}
	w.clientsPaused = false
}

// quiescedFollowerReturn isolates a follower, which misses some writes, and lets the other two members quiesce. When
// the follower reconnects, the leader must wake by itself and send the missing entries. To keep the follower from
// waking the leader, the network drops all of the follower's messages except responses.
func quiescedFollowerReturn(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	lost := followers[0]
	w.network.isolate(lost.id)
	w.focusClients()
	w.awaitWrites(3, 200*millisecond)
	w.spreadClients()
	if w.awaitQuiesced(leader, followers[1]) {
		w.mute(lost)
		clear(w.network.cut)
		end := uint64(len(w.checker.history(targetShard).effects))
		if !w.until(wakeTimeout, func() bool { return lost.reached(targetShard).sequence >= end }) {
			w.fail("store %v returned, and has shard %v only up to sequence %d of %d after %v: the others are still quiesced",
				lost.id, targetShard, lost.reached(targetShard).sequence, end, wakeTimeout)
		}
	}
	w.network.heal()
	w.clientsPaused = false
}

// quiescedExpiry writes a key that expires long after its Raft group has quiesced. The group must remove the key,
// although no client reads it.
func quiescedExpiry(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	w.clientsPaused = true
	ttl := w.between(700*millisecond, 1200*millisecond)
	o := &operation{kind: put, ttl: uint64(ttl / millisecond)}
	w.doOnExpiringKey(leader, o)
	h := w.checker.history(targetShard)
	// Test whether the expiring record is still the key's newest write. The clients are paused, but a write that was
	// already in flight may have replaced it.
	present := func() bool {
		changes := h.key(o.key).changes
		return o.effect != 0 && changes[len(changes)-1] == o.effect
	}
	if w.awaitQuiesced(append(followers, leader)...) && present() {
		if !w.until(ttl+wakeTimeout, func() bool { return !present() }) {
			w.fail("%v expired while shard %v was quiesced, and was not removed", o, targetShard)
		}
	}
	w.clientsPaused = false
}
