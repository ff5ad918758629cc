package eviction

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// A cache that exceeds its quota is shrunk to 1/slackPart below it, so that one log entry evicts many keys.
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

// setTargets returns the parts that should evict, with their targets. random is in [0, 1).
func setTargets(all []*part, quota *pdpb.Quota, random float64) (evicting []*part) {
	capUnavailable(all, quota)
	size := sizeOf(all)
	keys := divide(all, (*kvpb.EvictResponse).GetKeys, excess(size.Keys, quota.GetKeys()), 1, random)
	bytes := divide(all, (*kvpb.EvictResponse).GetBytes, excess(size.Bytes, quota.GetStorageBytes()), size.Bytes/max(1, size.Keys), random)
	for i, p := range all {
		if keys[i] > 0 || bytes[i] > 0 {
			p.target = &kvpb.EvictTarget{Keys: target(p.got.Keys, keys[i]), Bytes: target(p.got.Bytes, bytes[i])}
			evicting = append(evicting, p)
		}
	}
	return evicting
}

// capUnavailable lets a shard that has not answered count with at most an equal share of the quota. It cannot
// evict, so the others would otherwise be emptied for its excess.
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

// excess is what must be evicted under a limit, which is zero if there is none.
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

// divide shares an excess among the parts that can evict, in proportion to their sizes. Keys then stay about
// equally long in all shards.
//
// A shard evicts at least one key for any share, which would empty a small cache on many shards. So the shares
// are whole units of about one key, and random decides which parts round up.
func divide(all []*part, sizeOf func(*kvpb.EvictResponse) uint64, excess, keySize uint64, random float64) []uint64 {
	weightOf := func(p *part) uint64 {
		if p.err != nil || p.got.Exhausted {
			return 0
		}
		return sizeOf(p.got)
	}
	var total uint64
	for _, p := range all {
		total += weightOf(p)
	}
	shares := make([]uint64, len(all))
	if excess == 0 || total == 0 {
		return shares
	}
	units := float64(max(1, excess/max(1, keySize)))
	var passed, given uint64
	for i, p := range all {
		passed += weightOf(p)
		unitsSoFar := min(units, math.Floor(float64(passed)/float64(total)*units+random))
		shares[i] = uint64(math.Round(unitsSoFar/units*float64(excess))) - given
		given += shares[i]
	}
	return shares
}
