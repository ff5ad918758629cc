package eviction

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// slackPart makes eviction free a little more than necessary: 1/64 of the cache's quota. Keys are thus evicted in
// batches, instead of with one Raft log entry each.
const slackPart = 64

func sizeOf(all []*part) guard.CacheSize {
	size := guard.CacheSize{Exhausted: true}
	for _, p := range all {
		size.Keys += p.got.GetKeys()
		size.Bytes += p.got.GetBytes()
		size.Exhausted = size.Exhausted && p.got.GetExhausted()
	}
	return size
}

// setTargets decides how much each shard should evict, and returns the shards that must be sent a request. The caller
// supplies a random number in [0, 1), which is used for random rounding and to pick shards.
func setTargets(all []*part, quota *pdpb.Quota, random float64) (evicting []*part) {
	capUnavailable(all, quota)
	size := sizeOf(all)
	excessKeys, excessBytes := excess(size.Keys, quota.GetKeys()), excess(size.Bytes, quota.GetStorageBytes())
	if excessKeys == 0 && excessBytes == 0 {
		return nil
	}
	c := compareParts(all, random)
	keys := divide(c.cold, (*kvpb.EvictResponse).GetKeys, excessKeys, 1, random)
	bytes := divideBytes(c.cold, excessBytes, size.Bytes/max(1, size.Keys), c.largestBytes, random)
	for i, p := range c.cold {
		if keys[i] > 0 || bytes[i] > 0 {
			p.target = &kvpb.EvictTarget{Keys: target(p.got.Keys, keys[i]), Bytes: target(p.got.Bytes, bytes[i]), MinIdleMs: c.minIdleMs}
			evicting = append(evicting, p)
		}
	}
	for _, p := range c.toScan {
		p.target = &kvpb.EvictTarget{Keys: math.MaxUint64, Bytes: math.MaxUint64, MinIdleMs: c.minIdleMs, Scan: true}
	}
	return append(evicting, c.toScan...)
}

// capUnavailable limits how much an unavailable shard counts towards a namespace's size. For example, with four
// shards, it counts as at most a quarter of the quota.
//
// An unavailable shard cannot evict. Without the cap, the other shards might have to evict all their keys to make up
// for it.
func capUnavailable(all []*part, quota *pdpb.Quota) {
	capped := func(size, limit uint64) uint64 {
		if limit == 0 {
			return size
		}
		return min(size, limit/uint64(len(all)))
	}
	for _, p := range all {
		if !p.answered() {
			p.got = &kvpb.EvictResponse{
				Keys: capped(p.got.GetKeys(), quota.GetKeys()), Bytes: capped(p.got.GetBytes(), quota.GetStorageBytes()), Exhausted: p.got.GetExhausted(),
			}
		}
	}
}

// excess returns how much must be evicted to bring the given size a little below the limit. A limit of zero means no
// limit.
func excess(size, limit uint64) uint64 {
	if limit == 0 || size <= limit {
		return 0
	}
	return size - limit + limit/slackPart
}

func target(size, share uint64) uint64 {
	if share == 0 {
		return math.MaxUint64
	}
	return size - min(size, share)
}

// divideBytes decides how many bytes each shard should evict. The argument "excess" is the total to be freed.
//
// Shards evict whole keys, so each may overshoot by one large key. To compensate, divideBytes may ask for less than
// the total, but always for at least half. If the namespace is still too large, the next eviction frees the rest.
func divideBytes(all []*part, excess, meanKey, largestKey uint64, random float64) []uint64 {
	if len(all) > 1 && excess >= 2*largestKey {
		excess -= min(excess/2, uint64(len(all)-1)*(largestKey-min(largestKey, meanKey)))
	}
	return divide(all, (*kvpb.EvictResponse).GetBytes, excess, max(meanKey, largestKey), random)
}

// divide distributes the amount to evict, "excess", among a namespace's shards in proportion to their sizes.
//
// A shard evicts a whole key even if it is asked for less. Asking many shards for a fraction of a key could thus
// empty a small namespace. So the shares are rounded to multiples of about keySize, and some become zero. The given
// random number decides which shares are rounded up.
func divide(all []*part, sizeOf func(*kvpb.EvictResponse) uint64, excess, keySize uint64, random float64) []uint64 {
	var total uint64
	for _, p := range all {
		total += sizeOf(p.got)
	}
	shares := make([]uint64, len(all))
	if excess == 0 || total == 0 {
		return shares
	}
	units := float64(max(1, excess/max(1, keySize)))
	var passed, given uint64
	for i, p := range all {
		passed += sizeOf(p.got)
		unitsSoFar := min(units, math.Floor(float64(passed)/float64(total)*units+random))
		shares[i] = uint64(math.Round(unitsSoFar/units*float64(excess))) - given
		given += shares[i]
	}
	return shares
}
