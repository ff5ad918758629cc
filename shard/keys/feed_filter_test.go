package keys

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
)

func randomKey(r *rand.Rand) []byte {
	starts := []string{"", "", "a", "_", "__ns:a__:", "{", "{__ns:b__}", strings.Repeat("l", maxFilterPrefixBytes-1)}
	key := []byte(starts[r.IntN(len(starts))])
	for range 1 + r.IntN(3) {
		key = append(key, byte(r.IntN(256)))
	}
	return key
}

func TestAFilterSelectsItsKeysAndWithinItsLimitsNoOthers(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		root := r.IntN(4) == 0
		prefixes := make([][]byte, r.IntN(1<<r.IntN(12)))
		for i := range prefixes {
			prefixes[i] = randomKey(r)
		}
		half := len(prefixes) / 2
		first, second := NewFilter(slices.Clone(prefixes[:half]), root), NewFilter(slices.Clone(prefixes[half:]), false)
		f := first.Union(second)
		if !f.Valid() || !f.Covers(first) || !f.Covers(second) {
			t.Fatalf("the union of %v and %v is %v", first, second, f)
		}
		for i := range 100 {
			key := randomKey(r)
			if i < len(prefixes) {
				key = slices.Concat(prefixes[i], key[:i%2])
			}
			want := (root && !keyspace.InNamespace(key)) || slices.ContainsFunc(prefixes, func(p []byte) bool { return bytes.HasPrefix(key, p) })
			exact := len(prefixes) <= maxFilterPrefixes && len(key) < maxFilterPrefixBytes
			if got := f.Selects(key); got != want && (want || exact) {
				t.Fatalf("%v selects %q: %v", f, key, got)
			}
		}
	}
}

func TestManyKeysOfOneTenantDoNotWidenAFilterToOthers(t *testing.T) {
	prefixes := [][]byte{[]byte("config/")}
	for i := range 10_000 {
		prefixes = append(prefixes, fmt.Appendf(nil, "__ns:shop__:0:user:%d:", i))
	}
	f := NewFilter(prefixes, false)
	for _, key := range []string{"c", "config", "__ns:wiki__:0:user:1:", "__ns:shop__:0:cart"} {
		if f.Selects([]byte(key)) {
			t.Errorf("it selects %q", key)
		}
	}
}

func TestTheRootCoversOnlyPrefixesThatNoNamespaceHas(t *testing.T) {
	for prefix, want := range map[string]bool{"a": true, "__db:1": true, "{t}": true, "": false, "_": false, "{__ns": false, "__ns:a": false} {
		if got := (&Filter{Root: true}).Covers(NewFilter([][]byte{[]byte(prefix)}, false)); got != want {
			t.Errorf("%q: %v", prefix, got)
		}
	}
}
