package guard_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/keys"
)

// shards have so many bytes in each of the databases 1 and 2 of any namespace, and under any other prefix.
type shards struct {
	bytes, reads, scans atomic.Uint64
	err                 atomic.Pointer[error] // of the counters
}

func (s *shards) readCounters(ctx context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
	s.reads.Add(1)
	var c guard.Counters
	c.Add(1, keys.Amount{Keys: 1, Bytes: s.bytes.Load()})
	c.Add(2, keys.Amount{Keys: 1, Bytes: s.bytes.Load()})
	if err := s.err.Load(); err != nil {
		c.Err = *err
	}
	select {
	case <-time.After(countTime):
	case <-ctx.Done():
	}
	return slices.Repeat([]guard.Counters{c}, len(namespaces))
}

func (s *shards) scan(_ context.Context, span guard.Span, _ bool, visit func([]byte, uint64) bool) error {
	if strings.HasPrefix(string(span.Start), "__db:") { // a grant of the root also applies in its databases
		return nil
	}
	s.scans.Add(1)
	visit(nil, s.bytes.Load())
	return nil
}

// serve starts the counts of a guard, and lets the first end. It needs a bubble.
func (s *shards) serve(t *testing.T, g *guard.Guard) {
	go g.CountData(t.Context(), guard.Sources{Counters: s.readCounters, Scan: s.scan}, slog.New(slog.DiscardHandler))
	pass(2 * countTime)
}

// inShop returns a caller in a namespace that may store 1,000 bytes.
func (s *shards) inShop(t *testing.T) *guard.Caller {
	return s.inShopAt(t, "a", &pdpb.Quota{StorageBytes: 1000})
}

// listedRouters has two that count for the cluster, and "c".
var listedRouters = []*pdpb.RouterReport{{PeerId: "c"}, {PeerId: "a"}, {PeerId: "b"}}

func (s *shards) inShopAt(t *testing.T, router string, quota *pdpb.Quota) *guard.Caller {
	g, _ := enforcing(&pdpb.AccessPolicy{
		Keyspaces:  pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Quota: quota}},
	})
	g.AssignCounting(router, listedRouters)
	s.serve(t, g)
	c := connect(g)
	c.SetDefaultNamespace("shop")
	return c
}

func TestAnEmptiedNamespaceAcceptsTheNextWrite(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s shards
		s.bytes.Store(500)
		c := s.inShop(t)
		expect(t, c, full, put("a"))
		s.bytes.Store(0)
		expect(t, c, allowed, put("a"))
		if s.scans.Load() > 0 {
			t.Error("it has scanned")
		}
	})
}

func TestAnIdleNamespaceIsCountedSeldom(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s shards
		c := s.inShop(t)
		pass(time.Minute + 5*time.Second)
		expect(t, c, allowed, get("a"), putOf(100))
		pass(time.Second)
		s.bytes.Store(500) // the count that the write has started came too early for it
		pass(2 * time.Second)
		if s.reads.Load() != 9 || !c.AtQuota() {
			t.Errorf("%d reads; at the quota: %v", s.reads.Load(), c.AtQuota())
		}
		s.bytes.Store(0) // through another router
		pass(10 * time.Second)
		if c.AtQuota() {
			t.Error("an idle router keeps its count")
		}
	})
}

func TestOnlyTwoRoutersCountWhatNoClientWrites(t *testing.T) {
	for router, want := range map[string]uint64{"a": 7, "b": 7, "c": 1} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			var s shards
			s.inShopAt(t, router, &pdpb.Quota{Keys: 10})
			g, _ := enforcing(&pdpb.AccessPolicy{Quota: &pdpb.Quota{Keys: 10}})
			g.AssignCounting(router, listedRouters)
			s.serve(t, g)
			pass(65 * time.Second)
			if s.reads.Load() != want || s.scans.Load() != want {
				t.Errorf("router %s: %d reads and %d scans", router, s.reads.Load(), s.scans.Load())
			}
			if shown := g.QuotaUsage()[""].Keys > 0; shown != g.CountsForCluster() {
				t.Errorf("router %s shows its count: %v", router, shown)
			}
		})
	}
}

func TestAQuotaIsCountedOftenOnlyIfTheWritesMatter(t *testing.T) {
	for _, test := range []struct {
		quota           *pdpb.Quota
		stored          uint64
		perSecond, want uint64
	}{
		{&pdpb.Quota{StorageBytes: 1 << 20}, 0, 1, 6},
		{&pdpb.Quota{StorageBytes: 1 << 20}, 1<<19 - 100, 1, 60},
		{&pdpb.Quota{Keys: 6400}, 0, 1, 6},
		{&pdpb.Quota{Keys: 6400}, 0, 100, 60},
		{&pdpb.Quota{Keys: 10}, 0, 1, 60},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			var s shards
			s.bytes.Store(test.stored)
			c := s.inShopAt(t, "c", test.quota)
			for range 60 {
				for range test.perSecond {
					expect(t, c, allowed, putOf(100))
				}
				pass(time.Second)
			}
			if got := s.reads.Load() - 1; got != test.want {
				t.Errorf("%+v: %d reads in a minute", test, got)
			}
		})
	}
}

func TestAWriteWakesARouterThatHasStoppedCounting(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s shards
		c := s.inShopAt(t, "c", &pdpb.Quota{StorageBytes: 1 << 20})
		pass(time.Hour + 100*time.Millisecond)
		s.bytes.Store(1 << 19) // through another router
		expect(t, c, allowed, put("a"))
		pass(2 * countTime)
		expect(t, c, full, put("a"))
	})
}

func TestOverwritesBelowTheQuotaWaitForCountsAndAreNotRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s shards
		s.bytes.Store(450)
		c := s.inShop(t)
		expect(t, c, allowed, put("a"))
		for i := range 100 {
			reservation, d := c.ReserveFor("test", putOf(100), nil)
			if d != nil {
				t.Fatalf("write %d: %v", i, d)
			}
			time.AfterFunc(3*countTime, reservation.Settle)
		}
		pass(time.Second)
	})
}

func TestWritesDoNotWaitForCountsThatFail(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var s shards
		s.bytes.Store(500)
		c := s.inShop(t)
		s.err.Store(new(errors.New("no quorum")))
		expect(t, c, full, put("a"))
		began := time.Now()
		expect(t, c, full, put("a"))
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the second write has waited %v", waited)
		}
		pass(3 * time.Second)
		s.err.Store(nil)
		s.bytes.Store(0)
		pass(2 * time.Second)
		expect(t, c, allowed, put("a"))
	})
}

func TestAUsersQuotaScansOnlyWhatHasNoCounters(t *testing.T) {
	for _, test := range []struct {
		prefix       string
		err          error
		bytes, scans uint64
	}{
		{"{__ns:shop__}", nil, 20, 0},
		{"__ns:shop__:2:", nil, 10, 0},
		{"__ns:shop__:3:", nil, 0, 0},
		{"__ns:shop__:2:a", nil, 10, 1},
		{"__ns:shop__:2", nil, 10, 1},
		{"{__ns:shop__}", guard.ErrNoCounters, 10, 1},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			var s shards
			s.bytes.Store(10)
			s.err.Store(&test.err)
			g, _ := enforcing(&pdpb.AccessPolicy{Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Users: []*pdpb.User{{
				Name: "ann", Quota: &pdpb.Quota{StorageBytes: 1000}, Grants: []*pdpb.Grant{{Prefix: []byte(test.prefix), Write: true}},
			}}})
			s.serve(t, g)
			if got := g.QuotaUsage()["ann"].StorageBytes; got != test.bytes || s.scans.Load() != test.scans {
				t.Errorf("%+v: %d bytes after %d scans", test, got, s.scans.Load())
			}
		})
	}
}

func TestARefusalShortensThePauseAfterAScan(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var stored atomic.Uint64
		stored.Store(1000)
		g, c := enforcing(&pdpb.AccessPolicy{Quota: &pdpb.Quota{StorageBytes: 1000}})
		go g.CountData(t.Context(), guard.Sources{Scan: func(ctx context.Context, _ guard.Span, _ bool, visit func([]byte, uint64) bool) error {
			visit(nil, stored.Load())
			select {
			case <-time.After(3 * time.Second):
			case <-ctx.Done():
			}
			return nil
		}}, slog.New(slog.DiscardHandler))
		pass(4 * time.Second)
		stored.Store(0)
		expect(t, c, full, put("a"))
		pass(15 * time.Second) // the routine pause is a minute
		expect(t, c, allowed, put("a"))
	})
}
