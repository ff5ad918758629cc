package lru

import (
	"container/list"
	"fmt"
	"math/rand/v2"
	"testing"
)

// cache has keys out of a fixed number. Their order is that of their numbers.
type cache struct {
	t         *testing.T
	names     [][]byte
	numbers   map[string]int
	versions  []uint64 // zero for an absent key
	valueSize int
	pinned    func(key int) bool

	table      *Table
	sweep      Sweep
	now        uint64
	size, read int
}

func newCache(t *testing.T, keys, tableKeys int) *cache {
	c := &cache{t: t, numbers: map[string]int{}, versions: make([]uint64, keys), valueSize: 100, table: NewTable(tableKeys * slotBytes * 8 / 7)}
	c.pinned = func(int) bool { return false }
	for i := range keys {
		c.names = append(c.names, fmt.Appendf(nil, "%08d", i))
		c.numbers[string(c.names[i])] = i
	}
	return c
}

// use reads a key, and writes it if it is absent.
func (c *cache) use(key int) (hit bool) {
	c.now++
	c.table.Touch(c.names[key], c.now)
	if c.versions[key] != 0 {
		return true
	}
	c.versions[key] = c.now
	c.size++
	return false
}

func (c *cache) useAll(from, to int) (hits int) {
	for key := from; key < to; key++ {
		if c.use(key) {
			hits++
		}
	}
	return hits
}

func (c *cache) rows(from, to []byte, visit func(Row) bool) error {
	end := len(c.names)
	if to != nil {
		end = c.numbers[string(to)]
	}
	for key := c.numbers[string(from)]; key < end; key++ {
		if c.versions[key] == 0 {
			continue
		}
		c.read++
		if !visit(Row{Key: c.names[key], Version: c.versions[key], Bytes: uint64(c.valueSize), ReadBytes: c.valueSize, Evictable: !c.pinned(key)}) {
			break
		}
	}
	return nil
}

func (c *cache) shrinkTo(size int) {
	c.t.Helper()
	for idle := 0; c.size > size; idle++ {
		victims, err := c.sweep.Choose(c.table, c.rows, Goal{Need: Amount{Bytes: uint64((c.size - size) * c.valueSize)}})
		if err != nil || idle > 100 || len(victims) > min(MaxVictims, c.size-size) {
			c.t.Fatalf("%d victims after %d steps without any, at %d of %d keys: %v", len(victims), idle, c.size, size, err)
		}
		for _, v := range victims {
			key := c.numbers[string(v.Key)]
			if c.pinned(key) || v.Version != c.versions[key] {
				c.t.Fatalf("key %d at version %d is no candidate", key, v.Version)
			}
			c.versions[key] = 0
			c.size--
			idle = 0
		}
	}
}

// exactLRU is the reference.
type exactLRU struct {
	order    list.List
	elements map[int]*list.Element
}

func (e *exactLRU) use(key, limit int) (hit bool) {
	if element := e.elements[key]; element != nil {
		e.order.MoveToFront(element)
		return true
	}
	e.elements[key] = e.order.PushFront(key)
	if e.order.Len() > limit {
		delete(e.elements, e.order.Remove(e.order.Back()).(int))
	}
	return false
}

// The popular keys are neighbours, so a sweep that compared only the rows of one step would evict them.
func TestTheHitRateIsCloseToThatOfExactLRU(t *testing.T) {
	const limit, keys, uses = 10_000, 50_000, 200_000
	for _, c := range []struct {
		name      string
		tableKeys int
		tolerance float64
	}{{"a large table", 4 * limit, 0.01}, {"a table for half of the keys", limit / 2, 0.025}} {
		t.Run(c.name, func(t *testing.T) {
			cache, exact := newCache(t, keys, c.tableKeys), &exactLRU{elements: map[int]*list.Element{}}
			zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 100, keys-1)
			var hits, exactHits float64
			for range uses {
				key := int(zipf.Uint64())
				if cache.use(key) {
					hits++
				}
				if exact.use(key, limit) {
					exactHits++
				}
				if cache.size > limit {
					cache.shrinkTo(limit - limit/64)
				}
			}
			rowsPerVictim := float64(cache.read) / (uses - hits - limit)
			t.Logf("hit rate %.3f, exact %.3f; %.1f rows for each victim", hits/uses, exactHits/uses, rowsPerVictim)
			if (exactHits-hits)/uses > c.tolerance || rowsPerVictim > 6 {
				t.Fail()
			}
		})
	}
}

func TestRecentlyUsedKeysStay(t *testing.T) {
	for _, c := range []struct{ keys, valueSize int }{{100, 100}, {3000, 100}, {15_000, 100}, {40, 1 << 20}} {
		cache := newCache(t, 2*c.keys, 8*c.keys)
		cache.valueSize = c.valueSize
		cache.useAll(0, c.keys)
		hot := c.keys / 3
		for key := c.keys; key < 2*c.keys; key += c.keys / 20 {
			if hits := cache.useAll(0, hot); hits != hot {
				t.Fatalf("%+v: only %d of the %d hot keys have stayed", c, hits, hot)
			}
			cache.useAll(key, key+c.keys/20)
			cache.shrinkTo(c.keys)
		}
	}
}

// A new leader knows no uses.
func TestUnknownKeysLeaveInTheOrderOfTheirWrites(t *testing.T) {
	cache := newCache(t, 200, 1000)
	cache.useAll(100, 200)
	cache.useAll(0, 100)
	cache.table = NewTable(1000 * slotBytes)
	cache.shrinkTo(100)
	if hits := cache.useAll(0, 100); hits != 100 {
		t.Errorf("only %d of the 100 newer keys have stayed", hits)
	}
}

func TestASweepFindsFewCandidatesAmongManyKeys(t *testing.T) {
	cache := newCache(t, 50_000, 100_000)
	cache.pinned = func(key int) bool { return key%10_000 != 9999 }
	cache.useAll(0, 50_000)
	cache.shrinkTo(50_000 - 5)
}

func TestASampleOfDeletedKeysDoesNotStopASweep(t *testing.T) {
	cache := newCache(t, 200_000, 400_000)
	cache.useAll(0, 50_000)
	cache.shrinkTo(30_000)
	clear(cache.versions)
	cache.size = 0
	cache.useAll(50_000, 200_000)
	cache.shrinkTo(140_000)
}
