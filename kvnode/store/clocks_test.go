package store

import (
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

func TestCompareClocksFindsTheSkewedOne(t *testing.T) {
	for name, c := range map[string]struct {
		own          int64
		others       map[ident.StoreID]int64
		median       int64
		skewed       bool
		skewedStores []ident.StoreID
	}{
		"all agree":             {10, map[ident.StoreID]int64{2: 0, 3: 20}, 10, false, nil},
		"the own one is fast":   {9000, map[ident.StoreID]int64{2: 0, 3: 20}, 20, true, nil},
		"the own one is slow":   {-9000, map[ident.StoreID]int64{2: 0, 3: 20}, 0, true, nil},
		"another one is fast":   {10, map[ident.StoreID]int64{2: 0, 3: 9000}, 10, false, []ident.StoreID{3}},
		"at the bound":          {520, map[ident.StoreID]int64{2: 0, 3: 20}, 20, false, nil},
		"beyond it":             {521, map[ident.StoreID]int64{2: 0, 3: 20}, 20, true, nil},
		"two against two: fast": {9000, map[ident.StoreID]int64{2: 0, 3: 20, 4: 9000}, 20, true, []ident.StoreID{4}},
		"two against two: slow": {0, map[ident.StoreID]int64{2: 20, 3: 9000, 4: 9000}, 20, false, []ident.StoreID{3, 4}},
		"no two clocks agree":   {0, map[ident.StoreID]int64{2: 9000, 3: -9000}, 0, false, []ident.StoreID{2, 3}},
	} {
		got := compareClocks(c.own, c.others, 500)
		if got.median != c.median || got.skewed != c.skewed || !slices.Equal(got.skewedStores, c.skewedStores) {
			t.Errorf("%s: %+v", name, *got)
		}
	}
	if compareClocks(9000, map[ident.StoreID]int64{2: 0}, 500) != nil {
		t.Error("two clocks cannot tell which one is wrong")
	}
}

func TestLateHeartbeatDoesNotMakeAClockSlow(t *testing.T) {
	var r clockSamples
	if _, ok := r.ahead(); ok {
		t.Error("there is a reading")
	}
	for tick, ahead := range []int64{100, -400, 90, -2000} {
		r.add(ahead, uint64(tick))
	}
	for range 2 * len(r.last) {
		r.add(-6000, 10) // queued while this store was paused
	}
	r.add(-5900, 11)
	if got, _ := r.ahead(); got != 100 {
		t.Errorf("%d ms ahead", got)
	}
	for tick := range len(r.last) {
		r.add(-5000, uint64(20+tick)) // it was set
	}
	if got, _ := r.ahead(); got != -5000 {
		t.Errorf("%d ms ahead after it was set", got)
	}
}

// A store with a wrong clock transfers its leaderships, quiesced or not.
func TestAStoreWithAWrongClockLeadsNothing(t *testing.T) {
	var ahead [4]atomic.Int64 // of each store, in ms
	c := newClusterWith(t, 4, func(c *cluster) {
		c.config = func(cfg *Config) {
			began, ahead := time.Now(), &ahead[cfg.Store]
			cfg.Raft.Clock = func() uint64 { return uint64(time.Now().UnixMilli() + ahead.Load()) }
			cfg.Raft.Elapsed = func() uint64 { return uint64(time.Since(began).Milliseconds()) }
		}
	})
	c.write(8)
	c.eventually("somebody leads", func() bool { return c.leaderOf(1) != 0 })
	id := c.leaderOf(1)
	wrong := c.stores[id]
	leads := func() (n int) {
		for shard := range uint64(4) {
			if wrong.leads(shard + 1) {
				n++
			}
		}
		return n
	}
	ahead[id].Store(10_000)
	c.eventually("it knows, and leads nothing", func() bool { return wrong.skewed() && leads() == 0 })
	c.expect(8)
	// The others look slow while their last heartbeats are late.
	c.eventually("it is 10 s ahead by its own account", func() bool { return math.Abs(wrong.skew()-10) < 1 })
	if now := wrong.maxShardTime(); now > uint64(time.Now().UnixMilli())+1000 {
		t.Error("it may set any time")
	}
	ahead[id].Store(0)
	c.eventually("its clock is right again", func() bool { return !wrong.skewed() })
}
