package keyspace_test

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// The keys lie on, between and beyond all bounds, so two ranges with the same keys are the same set.
func TestTheMethodsOfARangeAgreeWithItsSetOfKeys(t *testing.T) {
	bounds, keys := []string{"", "b", "d", "f"}, []string{"a", "b", "c", "d", "e", "f", "g"}
	var ranges []keyspace.Range
	for _, start := range bounds {
		for _, end := range bounds {
			ranges = append(ranges, keyspace.Between([]byte(start), []byte(end)))
		}
	}
	keysOf := func(r keyspace.Range, among []string) []string {
		return slices.DeleteFunc(slices.Clone(among), func(key string) bool { return key < string(r.Start) || (len(r.End) > 0 && key >= string(r.End)) })
	}
	for _, r := range ranges {
		own := keysOf(r, keys)
		if r.IsEmpty() != (len(own) == 0) {
			t.Errorf("%q: IsEmpty is %v", r, r.IsEmpty())
		}
		for _, key := range keys {
			if r.Contains([]byte(key)) != slices.Contains(own, key) {
				t.Errorf("%q: Contains(%s) is wrong", r, key)
			}
		}
		for _, other := range ranges {
			shared := keysOf(other, own)
			if got := keysOf(r.Intersect(other), keys); !slices.Equal(got, shared) {
				t.Errorf("%q and %q share %v, want %v", r, other, got, shared)
			}
			if r.Overlaps(other) != (len(shared) > 0) || (!other.IsEmpty() && r.Covers(other) != slices.Equal(shared, keysOf(other, keys))) {
				t.Errorf("%q and %q: Overlaps is %v, and Covers is %v", r, other, r.Overlaps(other), r.Covers(other))
			}
		}
	}
}

func TestComparingLongKeysDoesNotAllocate(t *testing.T) {
	key, end := make([]byte, 1000), make([]byte, 1001)
	if n := testing.AllocsPerRun(10, func() { keyspace.Between(nil, end).Contains(key) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
