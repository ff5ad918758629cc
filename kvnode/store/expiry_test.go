package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/keys"
)

func putFor(key, value string, ttl uint64) *kvpb.Request {
	r := putCall(key, value)
	r.GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: ttl}}
	return r
}

// A record is returned with its remaining TTL, then hidden, then removed from every store.
func TestRecordsExpire(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		const ttlMs = 300
		put := c.ask(1, putFor("k", "v", ttlMs)).GetPut()
		got := c.ask(1, getCall("k")).GetGet()
		if !got.Found || got.ExpiryMs != put.ExpiryMs || got.TtlMs == 0 || got.TtlMs > ttlMs || got.Length != 1 {
			t.Fatalf("put %v, got %v", put, got)
		}
		c.ask(1, putCall("other", "stays"))
		c.eventually("the record is gone", func() bool { return !c.ask(1, getCall("k")).GetGet().Found })
		// Two clocks in whole ms may be one apart.
		if now := uint64(time.Now().UnixMilli()); now+1 < put.ExpiryMs {
			t.Errorf("it was gone %d ms before its time", put.ExpiryMs-now)
		}
		page := &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{}}}
		if records := c.ask(1, page).GetScanPage().Records; len(records) != 1 || string(records[0].Key) != "other" {
			t.Errorf("a scan shows %v", records)
		}
		for id := ident.StoreID(1); id <= 3; id++ {
			c.eventually("the record is removed", func() bool { return c.stores[id].replicas[1].running.nextDue.Load() == 1<<64-1 })
		}
	})
}

// Any replica serves a stale read while its state is recent enough; otherwise only the leader
// does.
func TestStaleReads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		stale := func(age uint32) *kvpb.Request {
			r := getCall("k")
			r.GetGet().Stale = &kvpb.Stale{MaxAgeMs: age}
			return r
		}
		c.ask(1, putCall("k", "v"))
		for id := ident.StoreID(1); id <= 3; id++ {
			c.eventually("a young state", func() bool { return c.call(id, 1, stale(60_000)).GetGet().GetFound() })
		}
		written := time.Now().UnixMilli()
		c.eventually("the clocks have moved on", func() bool { return time.Now().UnixMilli() > written+1 })
		c.eventually("one store serves an old state, its leader, and two refuse", func() bool {
			refused, served := 0, 0
			for id := ident.StoreID(1); id <= 3; id++ {
				switch resp := c.call(id, 1, stale(0)); {
				case resp.GetGet().GetFound():
					served++
				case resp.GetError().GetReason() == kvpb.Reason_REASON_TOO_STALE:
					refused++
				}
			}
			return refused == 2 && served == 1
		})
	})
}

// Records may expire as fast as they are written. Removing a few of them in each tick
// would leave the others there, more and more.
func TestReapingKeepsUpWithExpiry(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const records = 2000
		a := newSingleStore(t, 1, 66<<20, 1<<20)
		for i := range records {
			r := putFor(fmt.Sprint("key", i), "v", 1)
			r.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
			a.Submit(&Request{Call: r, Respond: func(*Request, *kvpb.Response) {}})
		}
		a.runUntilIdle()
		time.Sleep(5 * time.Millisecond) // they expire
		for range 2 {
			a.driver.Tick()
			a.runUntilIdle()
		}
		it, err := a.workers[0].byShard[0].view.Iterate(keys.DataBounds(nil, nil))
		if err != nil {
			t.Fatal(err)
		}
		defer it.Close()
		left := 0
		for ok := it.First(); ok; ok = it.Next() {
			left++
		}
		if left > 0 {
			t.Errorf("%d of %d records are left after two ticks", left, records)
		}
	})
}
