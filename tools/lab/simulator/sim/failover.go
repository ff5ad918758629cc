package sim

// A store suspects that a peer is down if the peer refuses connections (R41). The simulator makes this signal
// unreliable: a refusal may come late, repeatedly or not at all. It may also come from a firewall in front of a
// healthy store.

func (n *node) suspect(peer *node) {
	if !n.up() || n == peer {
		return
	}
	n.world.mark('R', uint64(n.id), uint64(peer.id))
	n.world.tracef("store %v suspects store %v", n.id, peer.id)
	n.store.Suspect(peer.id)
	n.kick()
}

// refuseConnections tells all other simulated stores that n has refused a connection, so that they suspect that n is
// down. Each store is told twice, to test that it copes with a repeated or late refusal.
func (n *node) refuseConnections() {
	w := n.world
	for _, other := range w.nodes {
		w.after(w.between(0, tick), func() { other.suspect(n) })
		w.after(w.between(tick, 4*tick), func() { other.suspect(n) })
	}
}

// refusalDuringLease tests that refused connections do not lead to stale reads under a lease. It isolates a leader
// that holds a lease. The peers' connections to the leader are refused, so they suspect that it is down. Clients keep
// reading at the old leader during the failover.
func refusalDuringLease(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, _ := w.roles()
	if leader == nil {
		return
	}
	w.renewLease(leader, w.between(20*millisecond, 100*millisecond))
	w.network.isolate(leader.id)
	leader.refuseConnections()
	w.readAcrossFailover(leader)
}

// brokenLink tests that a leader keeps its leadership if only its link to one follower breaks. Each of the two stores
// suspects that the other is down. Clients are paused, so the follower's log stays current enough to win an election,
// and the Raft group may go idle.
func brokenLink(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	w.roles()
	w.clientsPaused = true
	defer func() { w.clientsPaused = false }()
	w.advance(w.between(100*millisecond, 500*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	term, cutOff := w.termOf(leader), followers[0]
	w.network.cut[link{leader.id, cutOff.id}], w.network.cut[link{cutOff.id, leader.id}] = true, true
	for range 20 {
		cutOff.suspect(leader)
		leader.suspect(cutOff)
		w.advance(w.between(tick, 10*tick))
	}
	if w.leader(targetShard) != leader || w.termOf(leader) != term {
		w.fail("store %v led shard %v in term %d, and a broken link to store %v deposed it", leader.id, targetShard, term, cutOff.id)
	}
	w.network.heal()
}
