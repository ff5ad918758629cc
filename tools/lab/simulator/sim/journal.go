package sim

import "slices"

// powerFailsAgain cuts the power of all stores under load, and again during or after each recovery. One
// member may be cut off from its peers meanwhile, and miss whole generations. No member may need a snapshot
// to begin a generation (R60, R61).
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
	exempt := w.installed > installed // a journal lacks the entries that a snapshot has skipped
	behind := func(n *node) bool { return n.reached(targetShard).generation < w.pd.generation(targetShard) }
	w.until(2*second, func() bool { return !slices.ContainsFunc(followers, behind) })
	for _, n := range followers {
		if at := n.reached(targetShard).since; at != 0 && !exempt {
			w.fail("store %v begins a generation of shard %v with a snapshot at %d, although the journals are whole", n.id, targetShard, at)
		}
	}
}
