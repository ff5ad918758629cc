package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestFollowersServeRecurringStaleReadsOfAShardWithoutWrites(t *testing.T) {
	stale := &kvpb.Stale{MaxAgeMs: 5000}
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.ask(1, putCall("k", "v"))
		get := func() *kvpb.Request {
			r := getCall("k")
			r.GetGet().Stale = stale
			return r
		}
		entries := func() uint64 { return c.stores[1].replicas[1].running.appliedIndex.Load() }
		time.Sleep(time.Minute) // virtual time, in which the state grows old
		before := entries()
		var follower ident.StoreID
		for id := ident.StoreID(1); id <= 3; id++ {
			if c.call(id, 1, get()).GetError().GetReason() == kvpb.Reason_REASON_TOO_STALE {
				follower = id
			}
		}
		time.Sleep(time.Minute) // virtual time, in which the state grows old
		if follower == 0 || entries() != before {
			t.Fatalf("store %v refused, and one read caused %d entries", follower, entries()-before)
		}

		const reads = 600 // in 30 s
		refused := 0
		for range reads {
			if c.call(follower, 1, get()).GetError() != nil {
				refused++
				for id := ident.StoreID(1); id <= 3; id++ {
					c.call(id, 1, get()) // one of them leads
				}
			}
			time.Sleep(50 * time.Millisecond) // the pace of the reads, in virtual time
		}
		time.Sleep(time.Minute) // virtual time, in which the state grows old
		if added := entries() - before; refused > reads/20 || added > 12 {
			t.Errorf("the follower refused %d of %d reads, and the log grew by %d entries", refused, reads, added)
		}
	})
}
