package router_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// openNamespace returns a router, and a function that connects to its namespace shop.
func openNamespace(t *testing.T, shop *pdpb.Namespace) (*livetest.Fixture, func() *redistest.Conn) {
	token, secret := access.NewToken("t")
	shop.Name, shop.Id = "shop", 1
	h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
		Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{shop},
		Users: []*pdpb.User{{Name: "tenant", Namespace: "shop", Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}}},
	})
	return h, func() *redistest.Conn {
		c := redistest.Dial(t, h.Router.RedisAddr())
		c.Do("auth", token)
		return c
	}
}

// countScans counts the pages of scans. With a refusal, that answers each read of counters.
func countScans(h *livetest.Fixture, refusal *kvpb.Response) *atomic.Int64 {
	var pages atomic.Int64
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if r.GetScanPage() != nil || r.GetPinPage().GetPage() != nil {
			pages.Add(1)
		}
		if refusal.GetCounters() != nil && r.GetPinPage().GetCountedNamespace() != nil {
			return &kvpb.Response{Answer: &kvpb.Response_PinPage{PinPage: &kvpb.ScanPageResponse{Counters: refusal.GetCounters()}}}, true
		}
		return proto.CloneOf(refusal), refusal != nil && (r.GetCounters() != nil || r.GetPinPage().GetCountedNamespace() != nil)
	})
	return &pages
}

func TestTheSizeOfANamespaceTakesAScanOnlyWithoutCounters(t *testing.T) {
	for name, refusal := range map[string]*kvpb.Response{
		"with counters":  nil,
		"still counting": {Answer: &kvpb.Response_Counters{Counters: &kvpb.CountersResponse{}}},
	} {
		for _, spread := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", spread ", spread), func(t *testing.T) {
				waittest.InVirtualTime(t, func(t *testing.T) {
					h, connect := openNamespace(t, &pdpb.Namespace{Spread: spread})
					pages, c := countScans(h, refusal), connect()
					for i := range 20 {
						c.Do("set", fmt.Sprint(i), "v")
					}
					c.Do("expire", "7", "1000")
					splitAndLead(h, 1) // the router learns of it from the refusal of its read
					if got := c.Do("dbsize"); got != ":20\r\n" {
						t.Errorf("DBSIZE: %q", got)
					}
					c.Do("select", "3")
					if got := c.Do("dbsize"); got != ":0\r\n" {
						t.Errorf("DBSIZE of another database: %q", got)
					}
					if got := c.Do("info", "keyspace"); refusal == nil && !strings.Contains(got, "db0:keys=20,expires=1,avg_ttl=") {
						t.Errorf("INFO: %q", got)
					}
					if scanned := pages.Load() > 0; scanned != (refusal != nil) {
						t.Errorf("it has scanned %d pages", pages.Load())
					}
				})
			})
		}
	}
}

func TestANamespaceAtItsQuotaTakesWritesRightAfterAFlush(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, connect := openNamespace(t, &pdpb.Namespace{Spread: true, Quota: &pdpb.Quota{StorageBytes: 100 << 10}})
		pages, c, value := countScans(h, nil), connect(), strings.Repeat("x", 10<<10)
		for i := range 200 {
			if got := c.Do("set", fmt.Sprint(i%9), value); got != "+OK\r\n" {
				t.Fatalf("overwrite %d below the quota: %q", i, got)
			}
		}
		for i := 9; !strings.HasPrefix(c.Do("set", fmt.Sprint(i), value), "-OOM"); i++ {
			if i > 12 {
				t.Fatalf("it has stored %d values", i)
			}
		}
		c.Do("flushdb")
		if got := c.Do("set", "new", value); got != "+OK\r\n" || pages.Load() > 0 {
			t.Errorf("after the flush: %q; %d pages were scanned", got, pages.Load())
		}
	})
}

// slowRoutes is a placement driver whose routes arrive well after its access policy.
type slowRoutes struct{ livetest.FixedPolicy }

func (p slowRoutes) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(p.Policy)
	time.Sleep(50 * time.Millisecond) // This simulates a slow network.
	return p.WatchRoutes(ctx, apply)
}

func TestARouterAcceptsWritesBelowAQuotaAsSoonAsItIsReady(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}
		policy := &pdpb.AccessPolicy{Quota: &pdpb.Quota{StorageBytes: 100 << 10}}
		h.Serve(t, router.Config{Placement: slowRoutes{livetest.FixedPolicy{Placement: routertest.Placement{Cluster: h.Cluster}, Policy: policy}}})
		waittest.Until(t, "the router is ready", func() bool { return h.Router.Ready() == nil })
		c := redistest.Dial(t, h.Router.RedisAddr())
		for i := range 5 {
			if got := c.Do("set", fmt.Sprint(i), strings.Repeat("x", 10<<10)); got != "+OK\r\n" {
				t.Fatalf("write %d: %q", i, got)
			}
		}
	})
}
