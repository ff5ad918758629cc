package keyspace_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
)

var (
	root   = keyspace.Namespace{}
	shop   = keyspace.Namespace{Name: "shop"}
	spread = keyspace.Namespace{Name: "shop", Spread: true}
)

func TestThePrefixesOfStoredKeysNeverChange(t *testing.T) {
	for k, want := range map[keyspace.Keyspace]string{
		root.Database(0): "cart", root.Database(3): "__db:3__:cart",
		shop.Database(0): "{__ns:shop__}0:cart", spread.Database(15): "__ns:shop__:15:cart",
	} {
		if got := string(k.Key([]byte("cart"))); got != want {
			t.Errorf("%v: the full key is %q, want %q", k, got, want)
		}
	}
}

func allKeyspaces() (all []keyspace.Keyspace) {
	namespaces := []keyspace.Namespace{root}
	for _, name := range []string{"shop", "shop_", "shop__", "shop__1", "shop2", "s"} {
		namespaces = append(namespaces, keyspace.Namespace{Name: name}, keyspace.Namespace{Name: name, Spread: true})
	}
	for _, n := range namespaces {
		for db := range keyspace.Databases {
			all = append(all, n.Database(db))
		}
	}
	return all
}

func inRanges(ranges []keyspace.Range, key []byte) bool {
	return slices.ContainsFunc(ranges, func(r keyspace.Range) bool { return r.Contains(key) })
}

func TestAKeyBelongsToExactlyOneKeyspace(t *testing.T) {
	all := allKeyspaces()
	for _, k := range all {
		for _, key := range []string{"a", "0:", "__:", "__}", "\xff\xff", "__db", "{tag}x"} {
			full := k.Key([]byte(key))
			if got, rest, ok := keyspace.Parse(full); !ok || got != k || string(rest) != key {
				t.Fatalf("Parse(%q) = %v, %q, %v", full, got, rest, ok)
			}
			if reserved := k != root.Database(0); keyspace.Reserved(full) != reserved || inRanges(keyspace.ReservedRanges(), full) != reserved {
				t.Fatalf("%q: reserved should be %v", full, reserved)
			}
			for _, other := range all {
				_, _, split := other.Namespace.Split(full)
				same := other.Namespace == k.Namespace
				if inRanges(other.Ranges(), full) != (other == k) || split != same || inRanges(other.Namespace.Ranges(), full) != same {
					t.Fatalf("%v is wrong about %q", other, full)
				}
			}
		}
	}
}

func TestSomeReservedKeysBelongToNoKeyspace(t *testing.T) {
	for _, full := range []string{
		"__db:", "__db:0__:a", "__db:16__:a", "__db:01__:a", "__db:100__:a", "__db:1:a",
		"__ns:", "__ns:__:0:a", "__ns:a b__:0:a", "{__ns:shop__}a", "{__ns:shop__}:a", "{__ns:shop__}16:a", "{__ns:shop__:0:a",
	} {
		if k, _, ok := keyspace.Parse([]byte(full)); ok || !keyspace.Reserved([]byte(full)) {
			t.Errorf("%q: parsed as %v, or not reserved", full, k)
		}
	}
}

func TestANameCannotBreakAPrefixOrAPattern(t *testing.T) {
	for _, name := range []string{"", "a:b", "a}b", "{a", "a*", "a b", "-a", "_a", "é", strings.Repeat("a", 65)} {
		if keyspace.CheckName(name) == nil {
			t.Errorf("%q is accepted", name)
		}
	}
	if err := keyspace.CheckName("Gitlab-redis_7.0"); err != nil {
		t.Error(err)
	}
}

func TestTheChecksOfEachRequestDoNotAllocate(t *testing.T) {
	full := shop.Database(3).Key([]byte("cart"))
	if n := testing.AllocsPerRun(10, func() {
		keyspace.Reserved(full)
		shop.Split(full)
		root.Split(full)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
