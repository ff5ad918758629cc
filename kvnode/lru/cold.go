package lru

// ColdKeys describes the least recently used keys of a cache, which would be evicted next. It is updated only when a
// router asks the shard to evict (Sweep.Choose). So it can be out of date: clients may have used the keys since.
type ColdKeys struct {
	// Scanned is false until enough of the cache has been read to tell which keys are the least recently used.
	Scanned bool
	// UsedMs estimates the time of last use of the keys that would be evicted next. If Untracked is true, no use of
	// these keys is on record, and the time is unknown.
	UsedMs    uint64
	Untracked bool
	// LargestBytes is the storage size of the largest of the least recently used keys. It covers only the keys that
	// the last call of Sweep.Choose has read.
	LargestBytes uint64
}

// ColdKeys describes the keys that would be evicted next. It reads no data, but returns what the last search for keys
// to evict (s.Choose) has found.
func (s *Sweep) ColdKeys() ColdKeys { return s.cold }

// coldKeys describes the cache's least recently used keys. "victims" is the number of keys that are being evicted
// now. The time of last use in the result excludes those keys, but LargestBytes includes them. Call takeVictims
// first, because it sorts st.candidates by age.
func (st *step) coldKeys(victims int) ColdKeys {
	lastUse := st.nextVictimsUse(victims)
	cold := ColdKeys{Scanned: true, UsedMs: max(1, lastUse) - 1, Untracked: lastUse == 0}
	for i := range min(len(st.candidates), victims+1+len(st.candidates)/coldPart) {
		cold.LargestBytes = max(cold.LargestBytes, st.candidates[i].Bytes)
	}
	return cold
}

// nextVictimsUse estimates when the next keys to be evicted were last used. As with Table.lastUse, the result is the
// time in milliseconds plus one.
//
// The estimate normally comes from a sample of the whole cache. But the shard may search for a long time and
// meet no keys as old as the sample suggests. Once the search reaches maxEffort, the estimate comes from the keys
// that this call of Choose has read. Otherwise the shard would keep reporting old keys, and all other shards would
// wait for it to evict them first.
func (st *step) nextVictimsUse(victims int) uint64 {
	rest := st.candidates[victims:]
	switch {
	// In this case only part of the cache was read, and that part had keys old enough to evict. Assume that the
	// unread part has such keys too, and return a time that is old enough for eviction.
	case st.stopped && st.cold.Keys > 0:
		return min(st.threshold.lastUse, st.goal.latestUse())
	// In this case only part of the cache was read, and nothing there could be evicted. The unread part may have
	// older keys. So return the time of last use that the sample of the whole cache suggests.
	case st.stopped && victims == 0 && st.sweep.effort < maxEffort && st.threshold != rank{}:
		return st.threshold.lastUse
	case len(rest) > 0:
		return rest[0].rank.lastUse
	}
	return st.goal.NowMs + 1
}
