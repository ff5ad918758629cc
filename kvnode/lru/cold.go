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
	// LargestBytes is the maximum size of one key among the next keys to be evicted. Only the keys that the last call
	// of Sweep.Choose has read are considered.
	LargestBytes uint64
}

// ColdKeys describes the keys that would be evicted next. It reads no data, but returns what the last search for keys
// to evict (s.Choose) has found.
func (s *Sweep) ColdKeys() ColdKeys { return s.cold }

// coldKeys describes the cache's least recently used keys. Call takeVictims first, to sort st.candidates by age.
// "victims" is how many of the oldest candidates are being evicted now. These keys count for the result's
// LargestBytes, but not for its UsedMs.
func (st *step) coldKeys(victims int) ColdKeys {
	lastUse := st.nextVictimsUse(victims)
	cold := ColdKeys{Scanned: true, UsedMs: max(1, lastUse) - 1, Untracked: lastUse == 0}
	for i := range min(len(st.candidates), victims+1+len(st.candidates)/coldPart) {
		cold.LargestBytes = max(cold.LargestBytes, st.candidates[i].Bytes)
	}
	return cold
}

// nextVictimsUse estimates the time of last use of the keys that would be evicted next. The result is in milliseconds
// plus one, so that zero can mean unknown. Routers compare these times, and evict from the shard with the oldest keys
// first.
//
// The estimate normally comes from a sample of the whole cache. The sample may promise old keys that the shard cannot
// find, which would hold up eviction in all other shards. So after a long search without success (maxEffort), the
// estimate comes from the keys just read.
func (st *step) nextVictimsUse(victims int) uint64 {
	rest := st.candidates[victims:]
	switch {
	// If the scan stopped early and found keys old enough to evict, assume that the unread part has such keys too.
	// Return the latest time of last use that still allows an eviction.
	case st.stopped && st.cold.Keys > 0:
		return min(st.threshold.lastUse, st.goal.latestUse())
	// If the scan stopped early and found nothing to evict, the unread part of the cache may have older keys.
	// Estimate their last use with st.threshold, which comes from a sample of the whole cache.
	case st.stopped && victims == 0 && st.sweep.effort < maxEffort && st.threshold != rank{}:
		return st.threshold.lastUse
	case len(rest) > 0:
		return rest[0].rank.lastUse
	}
	return st.goal.NowMs + 1
}
