package sim

// A shard may be recovered without one store if that store cannot have returned newer data to
// clients (R22). In these scenarios the missing store has newer data and returns much later.

// withoutLeader crashes the leader after it has acknowledged writes that its followers have
// not applied, and deletes their logs.
func withoutLeader(w *World) {
	leader, followers := w.rolesOfThree()
	if leader == nil {
		return
	}
	w.focusClients()
	for _, n := range followers {
		n.stall(applierLoop, second)
	}
	w.awaitWrites(3, 200*millisecond)
	w.advance(w.between(5*millisecond, 20*millisecond))
	w.recoverWithout(leader, followers)
}

// withoutLaterLeader crashes a new leader that has acknowledged writes before any other
// replica has applied an entry of its term.
func withoutLaterLeader(w *World) {
	former, followers := w.rolesOfThree()
	if former == nil {
		return
	}
	successor, voter := followers[0], followers[1]
	for _, n := range []*node{former, voter} {
		n.stall(applierLoop, 2*second)
	}
	w.network.isolate(former.id)
	// The voter times out on the leader but does not campaign.
	w.advance((electionTicks + 2) * tick)
	voter.ticksPaused = true
	w.until(600*millisecond, func() bool { return successor.claimsToLead() })
	h := w.checker.history(targetShard)
	end := len(h.effects) + 3
	c := newClient(w, 1000)
	c.pinnedStore = successor.id
	for len(h.effects) < end && successor.claimsToLead() && w.failure == "" {
		c.do(&operation{shard: targetShard, kind: put, key: "1/0"}, func(*operation) {})
		w.advance(20 * millisecond)
	}
	w.network.heal()
	voter.ticksPaused = false
	w.recoverWithout(successor, []*node{former, voter})
}

// withoutFastFollower crashes a follower that has applied more than its leader. Those writes
// were not acknowledged: they may be lost, and must not reappear.
func withoutFastFollower(w *World) {
	leader, followers := w.rolesOfThree()
	if leader == nil {
		return
	}
	fast, other := followers[0], followers[1]
	w.focusClients()
	h := w.checker.history(targetShard)
	for _, n := range []*node{leader, other} {
		n.stall(applierLoop, second)
	}
	end := len(h.effects)
	w.until(200*millisecond, func() bool { return len(h.effects) > end })
	w.recoverWithout(fast, []*node{leader, other})
}

// rolesOfThree returns the leader and the followers of the target shard, once all have caught up. It returns nil
// unless the shard has three replicas.
func (w *World) rolesOfThree() (leader *node, followers []*node) {
	if w.shape.replicas != 3 {
		return nil, nil
	}
	w.advance(w.between(20*millisecond, 200*millisecond))
	if leader, followers = w.roles(); leader == nil {
		return nil, nil
	}
	// All replicas learn the term's leader by applying one of its entries.
	c, done := newClient(w, 1000), false
	c.do(&operation{shard: targetShard, kind: put, key: "1/0"}, func(o *operation) { done = o.outcome == answered })
	h := w.checker.history(targetShard)
	level := func() bool {
		for _, n := range append(followers, leader) {
			if n.reached(targetShard).sequence < uint64(len(h.effects)) {
				return false
			}
		}
		return done
	}
	if !w.until(500*millisecond, level) || !leader.claimsToLead() {
		return nil, nil
	}
	return leader, followers
}

// recoverWithout crashes all given stores, and restarts all but the first without their logs. The first store returns
// only after enough time for a recovery.
func (w *World) recoverWithout(gone *node, stay []*node) {
	gone.crash()
	for _, n := range stay {
		n.crash()
		n.loseLog()
		w.after(w.between(5*millisecond, 50*millisecond), n.start)
	}
	w.spreadClients()
	w.advance(w.between(1800*millisecond, 2500*millisecond))
	gone.start()
	w.advance(w.between(50*millisecond, 300*millisecond))
}
