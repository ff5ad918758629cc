package sim

import "slices"

// powerFailsAgain cuts the power of all stores under load, and again during or after each recovery. One member may be
// cut off from its peers meanwhile, and miss whole generations. Every member must catch up from the journals, and
// enter the new generation without a snapshot (R60, R61).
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
	// The loop below checks that the followers have entered the new generation without a snapshot. That check is
	// valid only if all journals are complete. Installing a snapshot leaves a gap in a store's journal. So skip the
	// check if any store has installed one during the power failures above.
	exempt := w.installed > installed
	behind := func(n *node) bool { return n.reached(targetShard).generation < w.pd.generation(targetShard) }
	w.until(2*second, func() bool { return !slices.ContainsFunc(followers, behind) })
	for _, n := range followers {
		if at := n.reached(targetShard).since; at != 0 && !exempt {
			w.fail("store %v begins a generation of shard %v with a snapshot at %d, although the journals are whole", n.id, targetShard, at)
		}
	}
}
