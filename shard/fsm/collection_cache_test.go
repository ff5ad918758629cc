package fsm

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/shard/keys"
)

func TestTheCacheDropsItsOldestRecordsToStayWithinItsLimit(t *testing.T) {
	const limit, valueBytes = 64 << 10, 1 << 10
	c := NewCache(limit)
	u := cacheUser{cache: c}
	key := func(n int) []byte { return fmt.Append(nil, n) }
	for n := range 1000 {
		u.keep(key(n), keys.Record{Value: make([]byte, 1)})
		u.keep(key(n), keys.Record{Value: make([]byte, valueBytes), Version: uint64(n)})
		if held := len(c.byHash) * valueBytes; held > c.Bytes() || c.Bytes() > limit {
			t.Fatalf("after %d records it holds %d bytes of values, and counts %d", n+1, held, c.Bytes())
		}
	}
	if _, found := u.get(key(900)); found {
		t.Error("an old record is kept")
	}
	if r, found := u.get(key(950)); !found || r.Version != 950 {
		t.Errorf("a recent record is %+v, found: %v", r, found)
	}
	u.keep(key(999), keys.Record{Value: make([]byte, limit)})
	_, keptOld := u.get(key(999))
	_, keptOther := u.get(key(950))
	if keptOld || !keptOther {
		t.Errorf("after a large record, its key is found: %v, and another key: %v", keptOld, keptOther)
	}
}
