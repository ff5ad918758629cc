package sim

// These scenarios test a recovery while the store with the newest data is down for a long time. If that store may
// have shown clients data that the other stores lack, the recovery must wait for it (R22).

// withoutLeader tests that a recovery loses no acknowledged write while the last leader is down. The leader
// acknowledges writes that its followers have not applied. Then the leader crashes, and the followers lose their
// logs. The recovery must wait for the leader to return.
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

// withoutLaterLeader tests that a recovery waits for a newly elected leader that is down. That leader acknowledges
// writes, and crashes before any other replica has applied an entry of the new term. A recovery without it would lose
// those writes.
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
	// A follower grants no vote for one election timeout after it has last heard from its leader, so wait that long.
	// Then stop the ticks of "voter", so that it votes but does not campaign.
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

// withoutFastFollower lets a follower apply more writes than its leader. It then takes that follower down, and causes
// a recovery. The extra writes were never acknowledged, so the recovery may lose them. If it does, they must not
// reappear when the follower returns.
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

// rolesOfThree returns the leader and the followers of the target shard, once all have applied a new write. It returns nil
// unless the shard has three replicas.
func (w *World) rolesOfThree() (leader *node, followers []*node) {
	if w.shape.replicas != 3 {
		return nil, nil
	}
	w.advance(w.between(20*millisecond, 200*millisecond))
	if leader, followers = w.roles(); leader == nil {
		return nil, nil
	}
	// Make one write, and wait until all replicas have applied it. By applying it, each replica records which store
	// leads the current term. A recovery needs to know that leader to decide whether it must wait for a missing store
	// (R22).
	write := &operation{shard: targetShard, kind: put, key: "1/0", patient: true}
	newClient(w, 1000).do(write, func(*operation) {})
	level := func() bool {
		for _, n := range append(followers, leader) {
			if n.reached(targetShard).sequence < write.effect {
				return false
			}
		}
		return write.outcome == answered
	}
	if !w.until(500*millisecond, level) || !leader.claimsToLead() {
		return nil, nil
	}
	return leader, followers
}

// recoverWithout makes a recovery necessary while one store is down. It crashes the store in the first argument, and
// restarts the other given stores without their Raft logs. It keeps the first store down long enough for a recovery,
// and then restarts it.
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
