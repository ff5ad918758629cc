package lru

// ColdKeys describes the keys that a Sweep would evict next, as of the last call of Choose. Later uses of these keys
// do not update it. The keys therefore seem ever older, until a router asks the shard for another eviction step.
type ColdKeys struct {
	// Scanned is false until the sweep has read enough keys to tell.
	Scanned bool
	// UsedMs is the time at which the keys were last used. If Untracked is set, the Table has no time for them.
	UsedMs    uint64
	Untracked bool
	// LargestBytes is the size of the largest cold key that the step has read.
	LargestBytes uint64
}

// ColdKeys returns what the last step has found. It reads no key.
func (s *Sweep) ColdKeys() ColdKeys { return s.cold }

// coldKeys describes the oldest keys that remain after this step. Call it after takeVictims, which sorts the
// candidates and takes the first ones.
func (st *step) coldKeys(victims int) ColdKeys {
	lastUse := st.nextVictimsUse(victims)
	cold := ColdKeys{Scanned: true, UsedMs: max(1, lastUse) - 1, Untracked: lastUse == 0}
	for i := range min(len(st.candidates), victims+1+len(st.candidates)/coldPart) {
		cold.LargestBytes = max(cold.LargestBytes, st.candidates[i].Bytes)
	}
	return cold
}

// nextVictimsUse estimates when the next keys to evict were last used, in the unit of Table.lastUse. The estimate
// must not stay too old, because other shards stop evicting while this shard reports much older keys. So it ignores
// the sweep's sample once the sweep has spent maxEffort and has not found the old keys that the sample predicts.
func (st *step) nextVictimsUse(victims int) uint64 {
	rest := st.candidates[victims:]
	switch {
	case st.stopped && st.cold.Keys > 0: // more such keys will follow, even if they are too rare for the sample
		return min(st.threshold.lastUse, st.goal.latestUse())
	// The rows of this step may be a run of recently used keys, which is not typical of the cache.
	case st.stopped && victims == 0 && st.sweep.effort < maxEffort && st.threshold != rank{}:
		return st.threshold.lastUse
	case len(rest) > 0:
		return rest[0].rank.lastUse
	}
	return st.goal.NowMs + 1
}
