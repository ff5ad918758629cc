package lru

// ColdKeys describes the keys that a Sweep would evict next, as of the last call of Choose. Later uses of these keys
// do not update the description. The keys therefore seem ever older, until a router asks the shard for another
// eviction step.
type ColdKeys struct {
	// Scanned is false until the sweep has read enough keys to tell which keys are the least recently used.
	Scanned bool
	// UsedMs is the time at which the keys were last used. If Untracked is set, the Table has no time for them.
	UsedMs    uint64
	Untracked bool
	// LargestBytes is the size of the largest of the least recently used keys that the last call of Choose has read.
	LargestBytes uint64
}

// ColdKeys describes the keys that the sweep would evict next, as the last call of Choose found them. It reads no
// key.
func (s *Sweep) ColdKeys() ColdKeys { return s.cold }

// coldKeys describes the oldest keys that remain after this step. Call it after takeVictims, which sorts the
// candidates and takes the oldest. The argument is the number of candidates taken.
func (st *step) coldKeys(victims int) ColdKeys {
	lastUse := st.nextVictimsUse(victims)
	cold := ColdKeys{Scanned: true, UsedMs: max(1, lastUse) - 1, Untracked: lastUse == 0}
	for i := range min(len(st.candidates), victims+1+len(st.candidates)/coldPart) {
		cold.LargestBytes = max(cold.LargestBytes, st.candidates[i].Bytes)
	}
	return cold
}

// nextVictimsUse estimates when the next keys to evict were last used, in the unit of Table.lastUse. The estimate
// must not stay too old, because other shards stop evicting while this shard reports much older keys. The sweep's
// sample is therefore ignored once the sweep has read for maxEffort, and has not met the old keys that the sample
// predicts.
func (st *step) nextVictimsUse(victims int) uint64 {
	rest := st.candidates[victims:]
	switch {
	// This step has met keys that are old enough to evict. More such keys will follow, even if they are too rare to
	// show in the sample.
	case st.stopped && st.cold.Keys > 0:
		return min(st.threshold.lastUse, st.goal.latestUse())
	// The rows of this step may be a run of recently used keys, which is not typical of the cache.
	case st.stopped && victims == 0 && st.sweep.effort < maxEffort && st.threshold != rank{}:
		return st.threshold.lastUse
	case len(rest) > 0:
		return rest[0].rank.lastUse
	}
	return st.goal.NowMs + 1
}
