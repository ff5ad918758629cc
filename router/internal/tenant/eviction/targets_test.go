package eviction

import (
	"errors"
	"math"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// partsWith returns parts with so many keys of 100 bytes.
func partsWith(keys ...uint64) (all []*part) {
	for _, n := range keys {
		all = append(all, &part{got: &kvpb.EvictResponse{Keys: n, Bytes: 100 * n, Exhausted: n == 0}})
	}
	return all
}

func TestOneShardGetsTheSameTargetFromEveryRouter(t *testing.T) {
	quota := &pdpb.Quota{StorageBytes: 64_000}
	if evicting := setTargets(partsWith(640), quota, 0.5); len(evicting) > 0 {
		t.Errorf("a cache at its quota evicts to %v", evicting[0].target)
	}
	for i, keys := range []uint64{641, 700, 1 << 40} {
		if got := setTargets(partsWith(keys), quota, float64(i)/3)[0].target; got.Bytes != 63_000 || got.Keys != math.MaxUint64 {
			t.Errorf("%d keys have the target %v", keys, got)
		}
	}
}

func TestShardsThatCannotEvictLeaveTheirShareToTheOthers(t *testing.T) {
	all := partsWith(100, 100, 100, 300, 0)
	all[0].got.Exhausted = true
	all[1].err = errors.New("no leader")
	evicting := setTargets(all, &pdpb.Quota{Keys: 60 * 9}, 0)
	if len(evicting) != 2 || all[2].target.Keys != 100-17 || all[3].target.Keys != 300-51 || sizeOf(all).Exhausted {
		t.Errorf("%d parts evict, to %v and %v", len(evicting), all[2].target, all[3].target)
	}
}

func TestASmallCacheOnManyShardsEvictsOnlyItsExcess(t *testing.T) {
	chosen := map[int]bool{}
	for i := range 50 {
		all := partsWith(1, 1, 1, 1, 1, 1, 1, 1, 1, 1)
		if evicting := setTargets(all, &pdpb.Quota{StorageBytes: 950}, float64(i)/50); len(evicting) != 1 {
			t.Fatalf("%d parts evict for half a key", len(evicting))
		}
		for at, p := range all {
			if p.target != nil {
				chosen[at] = true
			}
		}
	}
	if len(chosen) != 10 {
		t.Errorf("only the parts %v ever evict", chosen)
	}
}

func TestATallyGoesOnAcrossLeaders(t *testing.T) {
	tally := newTally("cache")
	for _, got := range []*kvpb.Removals{{Term: 2, Evicted: 10}, {Term: 2, Evicted: 15, Expired: 1}, {Term: 2, Evicted: 12}, {Term: 3, Evicted: 4}} {
		tally.add(got)
	}
	if tally.evicted != 19 || tally.expired != 1 {
		t.Errorf("got %+v", tally)
	}
}
