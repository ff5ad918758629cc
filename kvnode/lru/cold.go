package lru

// ColdKeys describes the keys that a sweep would evict next, as its last step has found them. It does not see
// later uses of these keys. They therefore seem older and older, until a router asks the shard for another step.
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

// nextVictimsUse estimates when the next victims were last used, in the unit of Table.lastUse. Other shards stop
// evicting while this one reports much older keys. So if the steps do not find the old keys that the sample
// promises, the estimate stops relying on the sample after maxEffort.
func (st *step) nextVictimsUse(victims int) uint64 {
	rest := st.candidates[victims:]
	switch {
	case st.stopped && st.cold.Keys > 0: // more such keys will follow, even if they are too rare for the sample
		return min(st.threshold.lastUse, st.goal.latestUse())
	case st.stopped && victims == 0 && st.sweep.effort < maxEffort && st.threshold != rank{}: // the rows may be hot neighbours
		return st.threshold.lastUse
	case len(rest) > 0:
		return rest[0].rank.lastUse
	}
	return st.goal.NowMs + 1
}
