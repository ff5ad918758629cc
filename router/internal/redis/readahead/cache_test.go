package readahead

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// shop is the prefix of a namespace of one shard.
const shop = "{__ns:shop__}0:"

func stringRecord(version uint64, size int) *kvpb.GetResponse {
	return &kvpb.GetResponse{Found: true, Version: version, Value: make([]byte, size)}
}

func TestTheCacheStaysWithinItsSizeAndKeepsItsHotKeys(t *testing.T) {
	c, hot := NewCache(100<<10), stringRecord(1, 10)
	for n := range 300 {
		c.Store(0, shop+"hot", hot, nil, 0)
		c.Store(0, fmt.Sprint(shop, n), stringRecord(1, 200*n), nil, 0)
		size := 0
		for _, generation := range []map[string]*entry{c.young, c.old} {
			for key, e := range generation {
				size += e.size(key)
			}
		}
		if size > c.maxBytes {
			t.Fatalf("the cache has %d bytes after key %d", size, n)
		}
		if c.Speculate(Reader{}, []byte(shop+"hot"), 0) != hot {
			t.Fatalf("key %d has evicted the hot key", n)
		}
	}
}

func TestAnEntryInheritsNodesOnlyFromItsBaseVersion(t *testing.T) {
	const key = shop + "list"
	list := func(version uint64) *kvpb.GetResponse {
		return &kvpb.GetResponse{Found: true, Version: version, Type: kvpb.ValueType_VALUE_TYPE_LIST}
	}
	for name, test := range map[string]struct {
		base     uint64
		changed  []byte
		inherits bool
	}{
		"the cached version":              {5, []byte("new"), true},
		"another version":                 {6, []byte("new"), false},
		"no version":                      {0, []byte("new"), false},
		"a changed node that is too long": {5, make([]byte, maxCachedNodeBytes), false},
	} {
		c := NewCache(1 << 20)
		c.Store(0, key, list(5), map[uint64][]byte{1: []byte("unchanged"), 2: []byte("old")}, 0)
		c.Store(0, key, list(7), map[uint64][]byte{2: test.changed}, test.base)
		if inherits := c.Node(key, 7, 1) != nil; inherits != test.inherits {
			t.Errorf("%s: inherits is %v", name, inherits)
		}
		if string(c.Node(key, 7, 2)) == "old" || c.Node(key, 5, 2) != nil {
			t.Errorf("safety violation: %s: a node serves another version than its own", name)
		}
	}
}

func TestAbsenceIsAssumedOnceKeysOfTheSameShapeWereAbsent(t *testing.T) {
	c := NewCache(1 << 20)
	for n := range AbsentAfterReads {
		key := fmt.Append(nil, shop, "job:", n, ":lock")
		if c.Speculate(Reader{}, key, 0) != nil {
			t.Fatalf("the cache speculates after %d reads", n)
		}
		c.Score(Reader{}, key, 0, &kvpb.GetResponse{})
	}
	if got := c.Speculate(Reader{}, []byte(shop+"job:99:lock"), 0); got != Absent {
		t.Errorf("got %v, want Absent", got)
	}
}

func TestAMismatchStopsSpeculationUntilEnoughReadsMatch(t *testing.T) {
	c, key, record := NewCache(1<<20), []byte(shop+"k"), stringRecord(1, 1)
	c.Store(0, string(key), record, nil, 0)
	c.Score(Reader{}, key, 0, stringRecord(2, 1))
	for n := range ReadsAfterMismatch {
		if c.Speculate(Reader{}, key, 0) != nil {
			t.Fatalf("the cache speculates after %d matches", n)
		}
		c.Score(Reader{}, key, 0, record)
	}
	if got := c.Speculate(Reader{}, key, 0); got != record {
		t.Errorf("got %v, want the cached record", got)
	}
}
