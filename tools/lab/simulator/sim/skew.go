package sim

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/engine"
)

// maxSkew is the largest clock skew with which a store may lead. Only the scenario skewedClock exceeds it.
const maxSkew = 450 * millisecond

// yieldTimeout is how long a store with a wrong clock may take to give up its leadership. It allows for detecting the
// wrong clock from heartbeats, for finishing pending requests, and for retrying a failed leadership transfer.
const yieldTimeout = 1500 * millisecond

// skewedClock sets a leader's clock far from the other stores' clocks, and checks three things:
//   - The store gives up its leadership, and does not take it back.
//   - As an exception, the store does lead while no other replica can campaign.
//   - The time in the shard's state never gets more than maxSkew ahead of the correct clocks.
func skewedClock(w *World) {
	w.advance(w.between(50*millisecond, 200*millisecond))
	leader, _ := w.roles()
	if leader == nil {
		return
	}
	sane := w.mostSkew
	leader.setClock(pick[int64](w, -5000, -600, 600, 5000)) // the clock is never corrected
	if w.odds(0.5) {
		w.mustYield(leader, sane)
		return
	}
	leader.crash()
	hearsNoClocks := w.odds(0.5) // The store then knows only the clock of its first voter when it begins to lead.
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		if hearsNoClocks && m.Nonce != 0 && l.to == leader.id {
			return drop
		}
		if m.Shard == targetShard && l.from != leader.id && m.Message.Type == raftpb.MsgPreVote {
			return drop
		}
		return deliver
	}
	leader.start()
	if !w.until(3*second, func() bool { return w.leader(targetShard) == leader }) {
		w.fail("store %v, whose clock is skewed, does not lead shard %v though no other store can", leader.id, targetShard)
	}
	w.network.heal()
	w.mustYield(leader, sane)
}

// mustYield fails the run unless the store with the wrong clock soon stops leading targetShard, and does not lead it
// again.
func (w *World) mustYield(stray *node, sane int64) {
	watched := func(holds func() bool) func() bool {
		return func() bool { w.checkShardTime(sane); return holds() }
	}
	if !w.until(yieldTimeout, watched(func() bool { l := w.leader(targetShard); return l != nil && l != stray })) {
		w.fail("store %v leads shard %v, and its clock is %d ms ahead", stray.id, targetShard, stray.skew)
	}
	if w.until(500*millisecond, watched(func() bool { return w.leader(targetShard) == stray })) {
		w.fail("store %v leads shard %v again, and its clock is %d ms ahead", stray.id, targetShard, stray.skew)
	}
}

// checkShardTime checks that the time recorded in each replica's state is at most maxSkew ahead of the correct
// clocks. "sane" is the largest skew of any correct clock, in ms.
func (w *World) checkShardTime(sane int64) {
	most := uint64(int64(w.clock())+sane) + uint64(maxSkew/millisecond)
	for _, n := range w.nodes {
		for space, p := range n.spaces {
			if state, _, err := n.load(engine.Space(space)); err == nil && state.Time > most {
				w.fail("store %v has shard %v at %d, %d ms beyond what any sane clock allows", n.id, p.shard, state.Time, state.Time-most)
			}
		}
	}
}
