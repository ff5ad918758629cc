package command

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
)

func scopeOf(bounds ...string) FreezeScope {
	var ranges []keyspace.Range
	for pair := range slices.Chunk(bounds, 2) {
		ranges = append(ranges, keyspace.Between([]byte(pair[0]), []byte(pair[1])))
	}
	return NewFreezeScope("ann", ranges)
}

func TestAScopeAgreesWithItsSetOfKeys(t *testing.T) {
	const keys = "abcdefgh"
	scope, covered := scopeOf("b", "d", "f", ""), map[byte]bool{'b': true, 'c': true, 'f': true, 'g': true, 'h': true}
	for i := range len(keys) {
		if scope.Covers([]byte(keys[i:i+1])) != covered[keys[i]] {
			t.Errorf("covers(%c) is wrong", keys[i])
		}
		some, all := false, true
		for j := i + 1; j <= len(keys); j++ {
			some, all = some || covered[keys[j-1]], all && covered[keys[j-1]]
			from, to := keys[i:i+1], keys[j:min(j+1, len(keys))]
			if scope.overlaps(from, to) != some || scope.contains(from, to) != all {
				t.Errorf("[%s, %s) overlaps: %t, is contained: %t", from, to, scope.overlaps(from, to), scope.contains(from, to))
			}
		}
	}
}

func TestOnlyAWholeScopeWithAscendingRangesIsStored(t *testing.T) {
	good := Freeze{ID: 1, UntilMs: 5, Scope: scopeOf("a", "b", "c", "")}
	list := Freezes("").With(good).With(Freeze{ID: 2, Prefix: "__ns:a__:"})
	if parsed, err := ParseFreezes([]byte(list)); err != nil || parsed.ByID(1) != good || parsed.Len() != 2 {
		t.Errorf("got %q, %v", parsed, err)
	}
	for _, bad := range []FreezeScope{
		scopeOf(), scopeOf("b", "a"), scopeOf("a", "c", "b", "d"), scopeOf("a", "", "b", "c"), good.Scope + "x", good.Scope[:len(good.Scope)-1],
	} {
		c := Command{Kind: SetFreeze, Key: []byte("k"), Number: int64(BeginScopedFreeze), FreezeID: 1, Value: []byte(bad)}
		if _, err := ParseFreezes([]byte(Freezes("").With(Freeze{ID: 1, Scope: bad}))); err == nil || c.Validate() == nil {
			t.Errorf("%q passes", bad)
		}
	}
}
