package eviction

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Only the shards with a namespace's longest-unused keys should evict. idlePart gives that comparison a tolerance of
// 1/8. For example, if the oldest keys have been idle for 80 s, any shard with keys idle for 70 s evicts too.
//
// The tolerance is needed because shards only estimate idle times from a sample. It lets evenly loaded shards evict
// at the same time.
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
	// toScan holds the shards for which the router needs fresh idle times. They are asked only to find their least
	// recently used keys, and to report how long those have been idle.
	toScan []*part
}

// compareParts chooses which of a namespace's shards should evict: those whose keys have been unused the longest. It
// also lists the shards that should search for such keys first.
//
// The argument "random" lies between 0 and 1. It picks one shard to search again, if that shard is not evicting.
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
		// This shard has reported no keys that are old enough to evict, but it has examined only a sample. Pick such
		// a shard at random now and then, and have it search again.
		case i == int(random*float64(len(able))):
			c.toScan = append(c.toScan, p)
		}
	}
	return c
}

// coldKeys returns the shard's report on its least recently used (cold) keys, or nil if it has sent none.
//
// The report is ignored while the shard refuses to evict. Only the shards with the oldest keys are asked to evict, so
// a refusing shard could otherwise stop all eviction.
func (p *part) coldKeys() *kvpb.ColdKeys {
	if p.refusing {
		return nil
	}
	return p.got.GetColdKeys()
}
