package fsm

import (
	"fmt"
	"math/rand/v2"
	"sync"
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
		if held := len(c.stripes[0].byHash) * valueBytes; held > c.Bytes() || c.Bytes() > limit {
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

// readThrough reads a node of 1 KiB as an op does, and returns the number of reads from the engine.
func (u *cacheUser) readThrough(kind string, number int) int {
	key := fmt.Append(nil, kind, number)
	if _, found := u.get(key); found {
		return 0
	}
	u.keep(key, keys.Record{Value: make([]byte, 1<<10)})
	return 1
}

func TestLeavesThatDoNotFitLeaveTheInnerNodesInTheCache(t *testing.T) {
	const leaves, fanOut, ops = 8000, 40, 10_000
	u, random := cacheUser{cache: NewCache(1 << 20)}, rand.New(rand.NewPCG(1, 2))
	innerReads, leafReads := 0, 0
	for range ops {
		leaf := random.IntN(leaves)
		innerReads += u.readThrough("inner", leaf/fanOut)
		leafReads += u.readThrough("leaf", leaf)
	}
	t.Logf("%d ops have read %d inner nodes and %d leaves", ops, innerReads, leafReads)
	if innerReads > ops/15 {
		t.Error("the inner nodes are evicted")
	}
}

func TestABusyGoroutineTakesOverTheCacheFromIdleOnes(t *testing.T) {
	const limit, nodes = 2 * cacheStripeBytes, 3000
	c := NewCache(limit)
	readAll := func(u *cacheUser) (reads int) {
		for n := range nodes {
			reads += u.readThrough("leaf", n)
		}
		return reads
	}
	var others sync.WaitGroup
	for range 3 {
		others.Go(func() {
			if reads := readAll(&cacheUser{cache: c.Share()}); reads != nodes {
				t.Errorf("a state machine has found %d nodes of others", nodes-reads)
			}
		})
	}
	others.Wait()
	busy := &cacheUser{cache: c.Share()}
	readAll(busy)
	if reads := readAll(busy); reads > 0 || c.Bytes() > limit {
		t.Errorf("%d nodes were read again, and the cache has %d bytes", reads, c.Bytes())
	}
}
