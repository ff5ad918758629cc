package router_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// counted is a router whose Redis clients are in the spread namespace n0, over three stores with 30 shards.
type counted struct {
	*livetest.Fixture
	reads  atomic.Int64 // of counters, and for eviction
	oldOne atomic.Bool  // store 1 is of a release without merged reads
}

func openCounted(t *testing.T, namespaces int, quota *pdpb.Quota) *counted {
	policy := &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED}
	for i := range namespaces {
		policy.Namespaces = append(policy.Namespaces, &pdpb.Namespace{Name: fmt.Sprint("n", i), Id: uint64(i + 1), Spread: i%2 == 0, Quota: quota})
	}
	h := &counted{Fixture: &livetest.Fixture{Cluster: routertest.New(t, 3, 30)}}
	h.Play(func(store ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetCounters() != nil || r.GetEvict() != nil {
			h.reads.Add(1)
		}
		if r.GetCounters() != nil && store == 1 && h.oldOne.Load() {
			r.GetCounters().Others = nil
		}
		return nil, false
	})
	h.Serve(t, router.Config{RedisNamespace: "n0", Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy}})
	waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
	<-time.After(2 * time.Second)
	return h
}

func (h *counted) readsDuring(act func()) int64 {
	before := h.reads.Load()
	act()
	synctest.Wait()
	return h.reads.Load() - before
}

func TestIdleQuotasShareOneRequestToEachStore(t *testing.T) {
	for _, eviction := range []pdpb.Eviction{0, pdpb.Eviction_EVICTION_ALLKEYS_LRU} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			h := openCounted(t, 100, &pdpb.Quota{StorageBytes: 1 << 30, Eviction: eviction})
			// Six times, the quotas ask three stores, and so does the report to the placement driver.
			if n := h.readsDuring(func() { <-time.After(time.Minute) }); n != 36 {
				t.Errorf("%v: %d requests in a minute", eviction, n)
			}
		})
	}
}

func TestEachShardIsCountedOnceWhereverItLeads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openCounted(t, 1, nil)
		c := redistest.Dial(t, h.Router.RedisAddr())
		for i := range 300 {
			c.Do("set", fmt.Sprint(i), "v")
		}
		want := func(when string) {
			t.Helper()
			if got := c.Do("dbsize"); got != ":300\r\n" {
				t.Errorf("%s: %q", when, got)
			}
			if got := c.Do("info", "keyspace"); !strings.Contains(got, "db0:keys=300,") {
				t.Errorf("%s: %q", when, got)
			}
		}
		if n := h.readsDuring(func() { want("at first") }); n != 3 {
			t.Errorf("%d requests", n)
		}
		for id := range ident.ShardID(5) {
			h.Lead(id+1, 2)
			want("after an election")
			splitAndLead(h.Fixture, 30-id)
			want("after a split")
		}
		h.oldOne.Store(true)
		want("with an old store")
	})
}

func TestAnUnavailableShardHoldsUpNoQuotaOfAnotherShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		policy := &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{
			{Name: "shop", Id: 1, Quota: &pdpb.Quota{StorageBytes: 10 << 10}}, {Name: "wide", Id: 2, Spread: true, Quota: &pdpb.Quota{Keys: 1}},
		}}
		h := &livetest.Fixture{Cluster: routertest.New(t, 1, 4)}
		h.Lead(h.ShardOf("{__ns:shop__}")%4+1, 0)
		h.Serve(t, router.Config{RedisNamespace: "shop", Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy}})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
		c := redistest.Dial(t, h.Router.RedisAddr())
		for i := range 100 {
			if got := c.Do("set", "k", strings.Repeat("x", 1<<10)); got != "+OK\r\n" {
				t.Fatalf("overwrite %d: %q", i, got)
			}
		}
	})
}

func TestClientsThatConnectShareTheCountOfTheirINFO(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := openCounted(t, 1, nil)
		writer := redistest.Dial(t, h.Router.RedisAddr())
		wantKeys := func(c *redistest.Conn, n int) {
			if got := c.Do("info"); !strings.Contains(got, fmt.Sprintf("db0:keys=%d,", n)) {
				t.Errorf("want %d keys in %q", n, got[strings.LastIndex(got, "#"):])
			}
		}
		for i := range 20 {
			writer.Do("set", fmt.Sprint(i), "v")
			wantKeys(writer, i+1)
		}
		writer.Do("del", "0")
		connect := func() {
			var clients sync.WaitGroup
			for range 50 {
				c := redistest.Dial(t, h.Router.RedisAddr())
				clients.Go(func() { wantKeys(c, 19) })
			}
			clients.Wait()
		}
		if n := h.readsDuring(connect); n != 6 { // the size and the removals from each store
			t.Errorf("%d requests", n)
		}
		reader := redistest.Dial(t, h.Router.RedisAddr())
		alternate := func() {
			for range 100 {
				writer.Do("set", "1", "v")
				wantKeys(reader, 19)
			}
		}
		if n := h.readsDuring(alternate); n > 10*6 {
			t.Errorf("%d requests beside a writer", n)
		}
	})
}
