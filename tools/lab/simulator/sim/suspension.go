package sim

// suspendedMachines suspends the leader's machine, or all machines, and sets TTLs as they wake up. None may end early.
func suspendedMachines(w *World) {
	for range 2 {
		w.advance(w.between(50*millisecond, 200*millisecond))
		w.stopClients()
		leader, _ := w.roles()
		if leader == nil {
			break
		}
		d, asleep := w.between(second, 2*second), w.nodes
		if w.odds(0.3) {
			asleep = []*node{leader}
		}
		lag := pick(w, 0, (electionTicks+3)*tick) // the leader then gives up its search for a successor, and still leads
		for _, n := range asleep {
			if n == leader {
				n.suspend(d)
			} else {
				n.suspend(d + lag)
			}
		}
		w.advance(d)
		for woke := w.now; w.now < woke+2*electionTicks*tick && w.failure == ""; w.advance(millisecond) {
			w.setTTLInFull(leader)
		}
		w.resumeClients()
	}
	w.resumeClients()
}

// suspend stops the store's goroutines and its monotonic clock for the time d. Its other clocks go on.
func (n *node) suspend(d Time) {
	w := n.world
	w.tracef("store %v is suspended for %v", n.id, d)
	for kind := range copierLoop + 1 {
		n.stall(kind, d)
	}
	n.suspendedFor += d
	n.wakesAt = w.now + d
}

// setTTLInFull fails the run if a put succeeds, and its TTL counts from a time that no allowed skew explains.
func (w *World) setTTLInFull(n *node) {
	const ttl = 60
	o, earliest := &operation{kind: put, ttl: ttl}, w.slowestAt(w.now)+ttl-uint64(maxSkew/millisecond)
	w.doOnExpiringKey(n, o)
	if put := o.answer.GetPut(); put.GetApplied() && put.ExpiryMs < earliest {
		w.fail("%v ends at least %d ms early", o, earliest-put.ExpiryMs)
	}
}
