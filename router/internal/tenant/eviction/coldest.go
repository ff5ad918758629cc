package eviction

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Keys count as equally cold if their idle times differ by at most the fraction 1/idlePart. Each shard only estimates
// the idle time of its coldest keys from a sample, and this tolerance lets evenly loaded shards evict at the same
// time.
const idlePart = 8

// comparison says which shards of a cache have its coldest keys.
//
// Each shard reports how long the keys that it would evict next have been idle. Only the shards near the longest idle
// time evict, and they evict only keys that have been idle about as long. If a shard's report was outdated, the shard
// evicts nothing and sends a new report. A shard that cannot tell the age of its keys, for example because its leader
// is new, evicts in proportion to its size.
type comparison struct {
	cold      []*part
	minIdleMs uint64
	// largestBytes is the size of the largest key that is likely to be evicted.
	largestBytes uint64
	// toScan holds the shards that should only look for cold keys, without evicting any.
	toScan []*part
}

// compareParts chooses the shards that should evict, and the shards that should look for cold keys first. The
// argument random must be in [0, 1).
func compareParts(all []*part, random float64) (c comparison) {
	able := slices.DeleteFunc(slices.Clone(all), func(p *part) bool { return !p.answered() || p.got.Exhausted })
	if len(able) < 2 {
		return comparison{cold: able}
	}
	for _, p := range able {
		keys := p.coldKeys()
		if keys != nil && !keys.Scanned {
			c.toScan = append(c.toScan, p)
		}
		c.minIdleMs = max(c.minIdleMs, keys.GetIdleMs()-keys.GetIdleMs()/idlePart)
		c.largestBytes = max(c.largestBytes, keys.GetLargestBytes())
	}
	if len(c.toScan) > 0 { // evict nothing yet, because the unscanned parts may have the coldest keys
		return c
	}
	for i, p := range able {
		switch keys := p.coldKeys(); {
		case keys == nil || keys.Untracked || keys.IdleMs >= c.minIdleMs:
			c.cold = append(c.cold, p)
		// One random shard scans again, because its sample may have held mostly hot keys and missed its cold keys.
		case i == int(random*float64(len(able))):
			c.toScan = append(c.toScan, p)
		}
	}
	return c
}

// coldKeys returns the shard's report on its coldest keys, or nil if the store sends no such report. The result is
// also nil while the shard refuses to evict, so that the other shards do not wait for this shard.
func (p *part) coldKeys() *kvpb.ColdKeys {
	if p.refusing {
		return nil
	}
	return p.got.GetColdKeys()
}
