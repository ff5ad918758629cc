package sim

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// sleepPlots let a group fall asleep and take away what would wake it beside
// the one thing that must. No client helps.
func sleepPlots() []plot {
	return []plot{
		{name: "dead of night", act: deadOfNight},
		{name: "changeling", act: changeling},
		{name: "homecoming", act: homecoming},
		{name: "late riser", act: lateRiser},
	}
}

// wakesIn is how long a group may take to wake and to elect: a silence of one
// election timeout, the rest of another, and a few rounds of candidates.
const wakesIn = 1200 * millisecond

// asleep reports whether a node's replica of the shard sleeps.
func (n *node) asleep() bool { return n.up() && n.hand.Quiesced(theShard) }

// lull quietens the clients until the shard sleeps on all these nodes. It
// reports whether it came to that.
func (w *World) lull(nodes ...*node) bool {
	w.hushed = true
	return w.until(1500*millisecond, func() bool {
		for _, n := range nodes {
			if !n.asleep() {
				return false
			}
		}
		return true
	})
}

// mute loses what a node asks others about the shard, and how it stands for
// election. Its store is heard, and so are its answers.
func (w *World) mute(n *node) {
	w.network.judge = func(l link, m *transport.Envelope) verdict {
		answers := m.Message.Type == raftpb.MsgAppResp || m.Message.Type == raftpb.MsgHeartbeatResp
		if l.from == n.id && m.Shard == theShard && !answers {
			return lose
		}
		return carry
	}
}

// mustElect fails unless the shard gets another leader than the one given.
func (w *World) mustElect(former *node, term uint64) {
	if !w.until(wakesIn, func() bool { l := w.leader(theShard); return l != nil && l != former && w.termOf(l) > term }) {
		w.fail("shard %v has no leader %v after that of term %d was gone: it sleeps on", theShard, wakesIn, term)
	}
}

func (w *World) termOf(n *node) uint64 {
	for _, r := range n.reports() {
		if r.Shard == uint64(theShard) {
			return r.Term
		}
	}
	return 0
}

// nightfall is the leader of the shard when all of its replicas sleep, nil if it
// does not come to that.
func (w *World) nightfall() (leader *node) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil || !w.lull(append(followers, leader)...) || w.leader(theShard) != leader {
		return nil
	}
	w.pass(w.between(0, 300*millisecond))
	return leader
}

// deadOfNight kills the leader of a sleeping group.
func deadOfNight(w *World) {
	if leader := w.nightfall(); leader != nil {
		term := w.termOf(leader)
		leader.crash()
		w.mustElect(leader, term)
		leader.start()
	}
	w.hushed = false
}

// changeling starts the leader of a sleeping group anew, so quickly that its
// store is never missed, and lets its replica not be heard.
func changeling(w *World) {
	if leader := w.nightfall(); leader != nil {
		term := w.termOf(leader)
		leader.crash()
		w.mute(leader)
		leader.start()
		w.mustElect(leader, term)
		w.network.heal()
	}
	w.hushed = false
}

// homecoming lets two members of a group sleep without the third, and that one
// return when it lacks what was written meanwhile and cannot ask for it.
func homecoming(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil {
		return
	}
	lost := followers[0]
	w.network.isolate(lost.id)
	w.gather()
	w.grows(3, 200*millisecond)
	w.scatter()
	if w.lull(leader, followers[1]) {
		w.mute(lost)
		clear(w.network.cut)
		end := uint64(len(w.witness.history(theShard).effects))
		if !w.until(wakesIn, func() bool { return lost.reached(theShard).sequence >= end }) {
			w.fail("store %v returned, and has shard %v only up to sequence %d of %d after %v: the others sleep on",
				lost.id, theShard, lost.reached(theShard).sequence, end, wakesIn)
		}
	}
	w.network.heal()
	w.hushed = false
}

// lateRiser writes a record that expires when its group has long been asleep.
// Nobody asks for it, and it must go all the same.
func lateRiser(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil {
		return
	}
	w.hushed = true
	ttl := w.between(700*millisecond, 1200*millisecond)
	o := &operation{kind: put, ttl: uint64(ttl / millisecond)}
	w.ask(leader, o)
	h := w.witness.history(theShard)
	// Nobody may have overwritten it; nor does anybody while all is hushed.
	stands := func() bool {
		changes := h.key(o.key).changes
		return o.effect != 0 && changes[len(changes)-1] == o.effect
	}
	if w.lull(append(followers, leader)...) && stands() {
		if !w.until(ttl+wakesIn, func() bool { return !stands() }) {
			w.fail("%v expired while shard %v slept, and is there still", o, theShard)
		}
	}
	w.hushed = false
}
