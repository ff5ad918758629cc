package sim

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// quiesceScenarios let a group quiesce and leave it exactly one reason to wake. Clients are
// paused.
func quiesceScenarios() []scenario {
	return []scenario{
		{name: "quiesced leader crash", act: quiescedLeaderCrash},
		{name: "quiesced leader restart", act: quiescedLeaderRestart},
		{name: "quiesced follower return", act: quiescedFollowerReturn},
		{name: "quiesced expiry", act: quiescedExpiry},
		{name: "broken link", act: brokenLink},
	}
}

// wakeTimeout allows for waking and an election: two election timeouts and a few campaigns.
const wakeTimeout = 1200 * millisecond

// quiesced reports whether the node's replica of targetShard is quiesced.
func (n *node) quiesced() bool { return n.up() && n.stepper.Quiesced(targetShard) }

// awaitQuiesced pauses the clients and reports whether the shard then quiesces on these nodes.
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

// mute drops a node's messages for targetShard, except append and heartbeat responses. The
// store itself stays reachable.
func (w *World) mute(n *node) {
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		answers := m.Message.Type == raftpb.MsgAppResp || m.Message.Type == raftpb.MsgHeartbeatResp
		if l.from == n.id && m.Shard == targetShard && !answers {
			return drop
		}
		return deliver
	}
}

// mustElect fails unless the shard gets another leader than the one given.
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

// quiescedLeaderRestart restarts the leader of a quiesced group before the other stores notice its absence, and drops
// most of its replica's messages (see mute).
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

// quiescedFollowerReturn lets two members quiesce without the third, which then returns with a
// short log and cannot ask for entries.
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

// quiescedExpiry writes a record that expires long after its group has quiesced. It must be
// removed without being read.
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
	// A write in flight may have replaced the record. Paused clients send no new writes.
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
