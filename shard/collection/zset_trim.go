package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// A range of a sorted set is contiguous in the index by score, where its removal takes logarithmic time. In the index
// by name it is scattered. So a large removal leaves its entries there behind, as stale names (C31).
//
// The index by score decides what the set holds: a name is stale if that index lacks it at its score. Ops ignore stale
// names, and ZPrune later walks the names in bounded steps to delete them. Such a step is no write (C36).

// These are the counters in the header of a sorted set. All are zero while it has no stale name.
const (
	pruneAtMs = iota // when the next ZPrune is due
	staleNames
	// All stale names have sortable scores in this closed range, so other names need no second lookup.
	lowestStale
	highestStale
	// ZPrune continues at the name hash pruneHash, after the first pruneSkip names that have it. A rank would shift with
	// other writes.
	pruneHash
	pruneSkip
	burstEndMs // only below past.Pruning; see zset_trim_bursts.go
)

const (
	// An op updates the index by name itself if that concerns at most eagerNames names with eagerBytes in all. It
	// gives up once its work exceeds eagerWork, which takes unusually large leaves.
	eagerBytes = 2 * MaxName
	eagerWork  = MaxWork / 4

	// maxRebuiltNames refuses at once what would run for seconds and then exceed MaxWork. It matters only below
	// past.Large.
	maxRebuiltNames = 1 << 18

	// The pause before a ZPrune is prunePauseMs divided by the share of stale names, up to maxPrunePauseMs. So the
	// effort follows the gain.
	prunePauseMs = 20
)

var (
	eagerNames      = threshold.Size{Normal: 2048, Tiny: 1}
	pruneWork       = threshold.Size{Normal: reapWork, Tiny: 128 << 10}
	maxPrunePauseMs = threshold.Size{Normal: 10_000, Tiny: 100}
)

// NextPrune returns when a sorted set needs its next ZPrune, in ms since 1970, or zero if it needs none.
func NextPrune(body []byte) uint64 { return counterOf(body, pruneAtMs) }

// removeRanks removes the members with the given ranks. If they are the majority, it is cheaper to rebuild the index
// by name than to delete from it.
func (z zset) removeRanks(r ranks) {
	switch most := r.len() > z.len()-r.len(); {
	case !most && z.areFew(r):
		z.removeWithNames(r)
	case most && z.areFew(ranks{0, r.from}, ranks{r.to, z.len()}):
		z.removeAndRebuildNames(r)
	default:
		lowest, highest := z.scoreAt(r.from), z.scoreAt(r.to-1)
		z.tree.Remove(z.names()+r.from, z.names()+r.to)
		z.addStale(r.len(), lowest, highest)
	}
}

// areFew reports whether one op should write or delete the names of these members.
func (z zset) areFew(all ...ranks) bool {
	count := uint64(0)
	for _, r := range all {
		count += r.len()
	}
	if z.level < past.Large || count <= 1 {
		return true
	}
	return count <= uint64(eagerNames.Get()) && z.fitInto(eagerBytes, all...)
}

func (z zset) removeWithNames(r ranks) {
	names := z.names()
	removed := z.scoreKeys(names+r.from, names+r.to)
	if len(removed) == 0 {
		return
	}
	z.tree.Remove(names+r.from, names+r.to)
	lowest, highest := sortableInKey(removed[0]), sortableInKey(removed[len(removed)-1])
	for i, key := range removed {
		removed[i] = nameKey(byName, memberInKey(key))
	}
	// In sorted order, consecutive deletions find their nodes in the CPU's cache.
	slices.SortFunc(removed, bytes.Compare)
	for i, key := range removed {
		if z.level >= past.Large && z.tree.Work() > eagerWork {
			z.addStale(uint64(len(removed)-i), lowest, highest)
			return
		}
		z.tree.Delete(key)
	}
}

func (z zset) removeAndRebuildNames(r ranks) {
	names := z.names()
	z.tree.Remove(names+r.from, names+r.to)
	z.tree.Remove(0, names)
	clear(z.counters[:])
	if z.tree.Len() > maxRebuiltNames {
		tree.Abort(tree.ErrTooMuch)
	}
	for _, key := range z.scoreKeys(0, z.tree.Len()) {
		z.tree.Put(nameKey(byName, memberInKey(key)), scoreInKey(key))
	}
}

func (z zset) addStale(count, lowest, highest uint64) {
	if z.hasStale() {
		lowest, highest = min(lowest, z.counters[lowestStale]), max(highest, z.counters[highestStale])
	}
	z.counters[lowestStale], z.counters[highestStale] = lowest, highest
	z.counters[staleNames] += count
	at := z.endOfPause()
	z.counters[pruneAtMs] = min(at, cmp.Or(z.counters[pruneAtMs], at))
	z.beginBurst()
}

func (z zset) endOfPause() uint64 {
	return z.now + min(prunePauseMs*z.names()/z.counters[staleNames], uint64(maxPrunePauseMs.Get()))
}

func (z zset) hasStale() bool { return z.counters[staleNames] > 0 }

// dropStale counts a stale name that has been deleted or overwritten.
func (z zset) dropStale() {
	z.counters[staleNames]--
	if !z.hasStale() {
		clear(z.counters[:])
	}
}

func (z zset) isStale(name tree.Entry) bool {
	score := binary.BigEndian.Uint64(name.Value())
	if !z.hasStale() || score < z.counters[lowestStale] || score > z.counters[highestStale] {
		return false
	}
	_, found := z.tree.Get(scoreKey(score, nameOf(byName, name.Key())))
	return !found
}

// zsetPrune wraps around at the last name, because a later removal may have left stale names behind its position.
//
// It removes only names whose leaves it has read, so it leaves no garbage. A garbage record would need a new version.
func zsetPrune(c *call, _ *Op) error {
	z := c.zset()
	c.reply.Int(0)
	c.keepsVersion = c.level >= past.Pruning
	if !z.hasStale() {
		return nil
	}
	next := z.firstWithHash(z.counters[pruneHash]) + z.counters[pruneSkip]
	for limit := z.tree.Work() + pruneWork.Get(); z.hasStale(); {
		if next >= z.names() {
			next = 0
		}
		spent := z.tree.Work() >= limit
		switch name := z.tree.At(next); {
		case spent:
			hash := hashInKey(byName, name.KeyPrefix())
			z.counters[pruneHash], z.counters[pruneSkip] = hash, next-z.firstWithHash(hash)
			z.counters[pruneAtMs] = z.endOfPause()
			z.waitForBurst()
			return nil
		case z.isStale(name):
			z.tree.Remove(next, next+1)
			z.dropStale()
		default:
			next++
		}
	}
	return nil
}

func (z zset) firstWithHash(hash uint64) uint64 {
	rank, _ := z.tree.Rank(hashKey(byName, hash, 0))
	return rank
}
