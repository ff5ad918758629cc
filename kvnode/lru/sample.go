package lru

import "slices"

const sampleSlots = 256

// sample is a uniform sample of a cache's keys, collected during the search for keys to evict. Each key hashes to one
// element of the array. In a collision the lowest hash wins, so the sample does not favour recently read keys. A
// deleted key leaves the sample after two full passes over the cache.
type sample [sampleSlots]sampled

// sampled describes one key in a sample: its hash, its version, and the pass over the cache that last saw it. A zero
// version marks an empty slot.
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

// threshold returns the age that separates the oldest 1/coldPart of the sampled keys from the rest. Keys at least
// that old count as cold, and may be evicted. If the sample is empty, no key counts as cold.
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
