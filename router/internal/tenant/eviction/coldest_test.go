package eviction

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// partsIdleFor returns parts with 1,000 keys each.
func partsIdleFor(idleMs ...uint64) (all []*part) {
	for _, idle := range idleMs {
		p := partsWith(1000)[0]
		p.got.ColdKeys = &kvpb.ColdKeys{Scanned: true, IdleMs: idle, LargestBytes: 100}
		all = append(all, p)
	}
	return all
}

func TestTheShardsWithTheColdestKeysEvict(t *testing.T) {
	for name, c := range map[string]struct {
		arrange   func(all []*part)
		steps     string // of each part: e to evict, s to scan
		minIdleMs uint64
	}{
		"two are cold":         {func([]*part) {}, "ee-s", 700},
		"one reports no age":   {func(all []*part) { all[2].got.ColdKeys = nil }, "eees", 700},
		"one has a new leader": {func(all []*part) { all[2].got.ColdKeys.Untracked = true }, "eees", 700},
		"one is not scanned":   {func(all []*part) { all[2].got.ColdKeys = &kvpb.ColdKeys{} }, "--s-", 700},
		"the cold ones cannot": {func(all []*part) { all[0].refusing, all[1].got.Exhausted = true, true }, "e-es", 70},
	} {
		all, steps := partsIdleFor(800, 750, 80, 8), []byte("----")
		c.arrange(all)
		setTargets(all, &pdpb.Quota{Keys: 3900}, 0.9)
		for i, p := range all {
			switch {
			case p.target == nil:
			case p.target.MinIdleMs != c.minIdleMs:
				t.Errorf("%s: part %d has the target %v", name, i, p.target)
			case p.target.Keys < p.got.Keys:
				steps[i] = 'e'
			case p.target.Scan:
				steps[i] = 's'
			}
		}
		if string(steps) != c.steps {
			t.Errorf("%s: the steps are %s, want %s", name, steps, c.steps)
		}
	}
}

func TestFewShardsEvictAtOnceIfEachMayLoseALargeKey(t *testing.T) {
	all := partsIdleFor(9, 9, 9, 9, 9, 9, 9, 9)
	all[3].got.ColdKeys.LargestBytes = 20_000
	if evicting := setTargets(all, &pdpb.Quota{StorageBytes: 790_000}, 0.5); len(evicting) != 1 {
		t.Errorf("%d parts evict for an excess of one large key", len(evicting))
	}
}
