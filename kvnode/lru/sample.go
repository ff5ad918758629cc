package lru

import "slices"

const sampleSlots = 256

// sample is a uniform sample of the keys that a sweep has passed. The hash of a key selects a slot, and each slot
// keeps the key with the lowest hash, so no position in the cache is preferred. A deleted key leaves the sample after
// two full passes over the cache (laps).
type sample [sampleSlots]sampled

// sampled is one slot of a sample. It is empty while its version is zero.
type sampled struct{ hash, version, lap uint64 }

func (k *sampled) isCurrent(lap uint64) bool { return k.version != 0 && k.lap+1 >= lap }

func (s *sample) observe(hash, version, lap uint64) {
	if slot := &s[hash%sampleSlots]; !slot.isCurrent(lap) || hash <= slot.hash {
		*slot = sampled{hash, version, lap}
	}
}

func (s *sample) forget(hash uint64) {
	if slot := &s[hash%sampleSlots]; slot.hash == hash {
		*slot = sampled{}
	}
}

// threshold returns the rank of the newest key that counts as cold, which means in the oldest 1/coldPart of the
// sample. If the sample is empty, no key counts as cold.
func (s *sample) threshold(table *Table, lap uint64) rank {
	ranks := make([]rank, 0, sampleSlots)
	for i := range s {
		if k := &s[i]; k.isCurrent(lap) {
			ranks = append(ranks, rank{table.lastUse(k.hash), k.version})
		}
	}
	if len(ranks) == 0 {
		return rank{}
	}
	slices.SortFunc(ranks, rank.compare)
	return ranks[len(ranks)/coldPart]
}
