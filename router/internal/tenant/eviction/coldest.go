package eviction

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// A shard evicts only if its keys have been idle for about as long as the idlest keys of the namespace. The tolerance
// is 1/idlePart. For example, if the longest idle time is 80 s, a shard with 70 s evicts too.
//
// Shards only estimate idle times from a sample. The tolerance lets evenly loaded shards evict together, although
// their estimates differ.
const idlePart = 8

// comparison says which shards hold a namespace's least recently used (cold) keys, and so should evict.
//
// Each shard reports the idle time of the keys that it would evict next. The shards at or near the longest idle time
// are chosen. They may evict only keys that have been idle for at least minIdleMs. If a chosen shard no longer has
// such keys, it evicts nothing and sends a new report.
//
// Some shards cannot tell idle times, for example because their leader is new. They evict in proportion to their
// size.
type comparison struct {
	cold      []*part
	minIdleMs uint64
	// largestBytes is the size of the largest candidate for eviction, including its value. Shards evict whole keys,
	// so each may free up to this much more than it is asked to.
	largestBytes uint64
	// toScan holds the shards that should search for their least recently used keys, and report how long those have
	// been idle. These shards evict nothing yet.
	toScan []*part
}

// compareParts chooses which of a namespace's shards should evict: those whose keys have been idle the longest.
//
// It also chooses which shards should scan their keys and report new idle times. These are the shards that have not
// scanned yet, or else at most one random shard. "random" lies between 0 and 1, and selects that shard.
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
	// If some shards have not looked for their least recently used keys yet, evict nothing for now. Those shards may
	// have the oldest keys.
	if len(c.toScan) > 0 {
		return c
	}
	for i, p := range able {
		switch keys := p.coldKeys(); {
		case keys == nil || keys.Untracked || keys.IdleMs >= c.minIdleMs:
			c.cold = append(c.cold, p)
		// A shard that gets here has found no keys that are old enough to evict. But it has examined only a sample.
		// So if the random number selects this shard, have it search again.
		case i == int(random*float64(len(able))):
			c.toScan = append(c.toScan, p)
		}
	}
	return c
}

// coldKeys returns the shard's report on its cold keys, or nil if there is none.
//
// It also returns nil while the shard refuses to evict. If that shard reported the coldest keys, no other shard would
// be asked to evict, and eviction would stop.
func (p *part) coldKeys() *kvpb.ColdKeys {
	if p.refusing {
		return nil
	}
	return p.got.GetColdKeys()
}
