package lru

// ColdKeys describes the next victims of a sweep, as its last step has found them. Later uses only make
// keys newer, so a shard that takes no step seems to age until a router asks it for one.
type ColdKeys struct {
	// Scanned is false until the sweep has read enough keys to tell.
	Scanned bool
	// UsedMs is the time of their last use, unless they are Untracked: the table does not know them.
	UsedMs    uint64
	Untracked bool
	// LargestBytes is the size of the largest cold key that the step has read.
	LargestBytes uint64
}

// ColdKeys reads no key.
func (s *Sweep) ColdKeys() ColdKeys { return s.cold }

// coldKeys follows takeVictims, which has sorted the candidates and taken the first ones.
func (st *step) coldKeys(victims int) ColdKeys {
	lastUse := st.nextVictimsUse(victims)
	cold := ColdKeys{Scanned: true, UsedMs: max(1, lastUse) - 1, Untracked: lastUse == 0}
	for i := range min(len(st.candidates), victims+1+len(st.candidates)/coldPart) {
		cold.LargestBytes = max(cold.LargestBytes, st.candidates[i].Bytes)
	}
	return cold
}

// nextVictimsUse is in the unit of Table.lastUse. Other shards wait while this one reports much older keys,
// so a report of keys that steps do not find must end after a bounded effort.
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
