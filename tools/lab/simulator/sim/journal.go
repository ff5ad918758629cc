package sim

import "slices"

// powerFailsAgain tests repeated power failures of all stores under load. Each further failure comes during or after
// the recovery from the previous one. One member may be isolated throughout, and so miss whole generations. In the
// end, every member must catch up from the journals, without a snapshot (R60, R61).
func powerFailsAgain(w *World) {
	_, followers := w.rolesOfThree()
	if followers == nil {
		return
	}
	w.focusClients()
	installed := w.installed
	if w.odds(0.5) {
		w.network.isolate(followers[0].id)
	}
	for range 2 + w.rng.IntN(2) {
		w.advance(w.between(0, pick(w, 20*millisecond, 400*millisecond)))
		before := w.pd.generation(targetShard)
		for _, n := range w.nodes {
			n.machineCrash()
		}
		for _, n := range w.nodes {
			n.start()
		}
		w.until(2*second, func() bool { return w.pd.generation(targetShard) > before })
	}
	w.network.heal()
	w.spreadClients()
	// Check that the followers enter the new generation without a snapshot. Skip the check if any store has installed
	// a snapshot during the power failures. That store's journal has a gap, so a follower may be unable to catch up
	// from it.
	exempt := w.installed > installed
	behind := func(n *node) bool { return n.reached(targetShard).generation < w.pd.generation(targetShard) }
	w.until(2*second, func() bool { return !slices.ContainsFunc(followers, behind) })
	for _, n := range followers {
		if at := n.reached(targetShard).since; at != 0 && !exempt {
			w.fail("store %v begins a generation of shard %v with a snapshot at %d, although the journals are whole", n.id, targetShard, at)
		}
	}
}
