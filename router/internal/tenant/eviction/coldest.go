package eviction

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Keys count as equally cold if their idle times differ by at most 1/idlePart. Shards under an even load
// then evict in the same round, although each estimates its idle time from a sample.
const idlePart = 8

// comparison says which parts of a cache have its coldest keys.
//
// Each shard reports how long its next victims have been idle. Only those near the longest time evict, and
// only keys that have been idle about as long. A report may be outdated, but then the step evicts nothing
// and renews it. A shard that cannot tell the age of its keys, such as one with a new leader, evicts in
// proportion to its size.
type comparison struct {
	cold      []*part
	minIdleMs uint64
	// largestBytes is the size of the largest key that is likely to be evicted.
	largestBytes uint64
	// toScan are other parts, which should read keys without evicting any.
	toScan []*part
}

// compareParts chooses the parts that should evict, and those that should look for cold keys first. random is in
// [0, 1).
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
		case i == int(random*float64(len(able))): // a sample of mostly hot keys can miss the cold ones
			c.toScan = append(c.toScan, p)
		}
	}
	return c
}

// coldKeys returns the shard's report on its coldest keys, or nil if its store sends none. It is also nil while
// the shard refuses to evict, so that the other shards do not wait for it.
func (p *part) coldKeys() *kvpb.ColdKeys {
	if p.refusing {
		return nil
	}
	return p.got.GetColdKeys()
}
