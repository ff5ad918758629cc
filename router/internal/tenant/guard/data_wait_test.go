package guard_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// pacer sums up the time for which it was blocked.
type pacer struct{ blocked time.Duration }

func (p *pacer) Blocked(wait func()) {
	began := time.Now()
	wait()
	p.blocked += time.Since(began)
}

func TestOneCountServesTheWritesThatArrivedBeforeIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s shards
		s.bytes.Store(500)
		c := s.inShop(t)
		var p pacer
		wait := &guard.Wait{Arrived: time.Now(), Pacer: &p}
		pass(time.Millisecond)
		began := time.Now()
		for range 1000 {
			if d := c.AuthorizeGrowth("test", wait); d.GetReason() != full {
				t.Fatal(d)
			}
		}
		if waited := time.Since(began); waited != countTime || p.blocked != waited {
			t.Errorf("the writes have waited %v, and the pacer knows of %v", waited, p.blocked)
		}
	})
}

func TestAWriteWaitsForTheFirstCountOfANewQuota(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g, c := enforcing(&pdpb.AccessPolicy{Quota: &pdpb.Quota{StorageBytes: 1000}})
		expect(t, c, allowed, get("a"))
		var s shards
		time.AfterFunc(countTime, func() {
			g.CountData(t.Context(), guard.Sources{Counters: s.readCounters, Scan: s.scan}, slog.New(slog.DiscardHandler))
		})
		for i := range 3 {
			reservation, d := c.ReserveFor("test", putOf(200), nil)
			if d != nil {
				t.Fatalf("write %d: %v", i, d)
			}
			reservation.Settle()
		}
	})
}

func TestAWaitForRoomEndsWithItsDeadlineOrContext(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, cache := (&slowCache{keys: 2 * fittingKeys}).router(t, byStorage, 1)
		shop := new(shards).inShop(t)
		pass(time.Second)
		for name, c := range map[string]*guard.Caller{"cache": cache, "shop": shop} {
			expect(t, c, allowed, get("a"))
			c.ReserveFor("test", putOf(1000), guard.NoWait) // it never ends
			if _, d := c.ReserveFor("test", putOf(10), guard.NoWait); d != guard.ErrMustWait {
				t.Errorf("%s, without a wait: %v", name, d)
			}
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Millisecond)
			for _, wait := range []*guard.Wait{{Deadline: began.Add(time.Millisecond)}, {Context: ctx}} {
				if _, d := c.ReserveFor("test", putOf(10), wait); d.GetReason() != kvpb.Reason_REASON_BUSY {
					t.Errorf("%s: %v", name, d)
				}
			}
			cancel()
			if waited := time.Since(began); waited != 2*time.Millisecond {
				t.Errorf("%s: the writes have waited %v", name, waited)
			}
		}
	})
}

func TestOnlyOneWriteWaitsInVainForStalledOnes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := new(shards).inShop(t)
		expect(t, c, allowed, get("a"))
		stalled := reserveAll(t, c, putOf(1000))
		began := time.Now()
		if len(reserveAll(t, c, putOf(1000))) > 0 || time.Since(began) > 0 {
			t.Errorf("the next write has taken %v", time.Since(began))
		}
		stalled[0].Settle()
		if len(reserveAll(t, c, putOf(1000))) != 1 {
			t.Error("no write passes after the stalled one has ended")
		}
	})
}

func TestAReadOfCountersKeepsTheLengthsOfBitmapsForAWhile(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := new(shards).inShop(t)
		expect(t, c, allowed, get("a"))
		setBit := writing("a", write.Write{Op: command.SetBit, Number: 8 * 900, Value: []byte("1")})
		first, _ := c.ReserveFor("test", setBit, nil)
		first.Settle()
		pass(5 * countTime)
		all := reserveAll(t, c, setBit)
		if len(all) < 100 {
			t.Errorf("only %d writes after a count", len(all))
		}
		for _, r := range all {
			r.Settle()
		}
		pass(time.Minute)
		if got := len(reserveAll(t, c, setBit)); got >= len(all)/2 {
			t.Errorf("%d writes after the length is outdated, and %d before", got, len(all))
		}
	})
}

func TestOnlyAnAdministratorNarrowsEventsThatAreNotStored(t *testing.T) {
	for stored, want := range map[*string]bool{nil: false, new("KEA"): true} {
		p := policy("secret", nil)
		p.Keyspaces = pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED
		p.Namespaces = []*pdpb.Namespace{{Name: "shop", Id: 1, KeyspaceEvents: stored}}
		p.Users[0].Namespace, p.Users[0].Grants = "shop", []*pdpb.Grant{{Write: true}}
		_, c := enforcing(p)
		if d := c.AuthorizeKeyspaceEvents("test"); d != nil || c.NarrowsKeyspaceEvents() != want {
			t.Errorf("stored: %v; narrows: %v; %v", stored != nil, c.NarrowsKeyspaceEvents(), d)
		}
	}
}
