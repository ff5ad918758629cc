package router_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// inEveryLayout runs a test in the root, in a spread namespace, and in a namespace of one shard.
func inEveryLayout(t *testing.T, test func(t *testing.T, h *livetest.Fixture, connect func() *redistest.Conn)) {
	for name, n := range map[string]*pdpb.Namespace{"root": nil, "spread": {Spread: true}, "one shard": {}} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				if n != nil {
					h, connect := openNamespace(t, n)
					splitAndLead(h, 1)
					test(t, h, connect)
					return
				}
				h := livetest.Open(t, 4, router.Config{RedisAllowFlush: true})
				test(t, h, func() *redistest.Conn { return redistest.Dial(t, h.Router.RedisAddr()) })
			})
		})
	}
}

func setKeys(c *redistest.Conn, n int) {
	mset := []string{"mset"}
	for i := range n {
		mset = append(mset, fmt.Sprint("k", i), "old")
	}
	c.Do(mset...)
}

func awaitNoOpenTxns(t *testing.T, h *livetest.Fixture) {
	waittest.Until(t, "all transactions are finished and forgotten", func() bool {
		parts, commits := h.Cluster.OpenTxns()
		return parts+commits == 0
	})
}

func TestAScriptAdmitsNoMoreHoldersThanItHasListed(t *testing.T) {
	counts := []string{"#redis.call('keys', 'holder:*')", "#redis.call('scan', 0, 'count', 100)[2]", "redis.call('dbsize')"}
	inEveryLayout(t, func(t *testing.T, _ *livetest.Fixture, connect func() *redistest.Conn) {
		for _, count := range counts {
			admit := "if " + count + " >= 3 then return 0 end redis.call('set', KEYS[1], 1) return 1"
			var clients sync.WaitGroup
			for i := range 8 {
				c := connect()
				clients.Go(func() {
					if got := c.Do("eval", admit, "1", fmt.Sprint("holder:", i)); got[0] != ':' {
						t.Errorf("%s: %q", count, got)
					}
				})
			}
			clients.Wait()
			if got := connect().Do("keys", "*"); !strings.HasPrefix(got, "*3\r\n") {
				t.Errorf("safety violation: %s has admitted %q", count, got)
			}
			connect().Do("flushdb")
		}
	})
}

func TestNoWriteThatFollowsAFlushIsDeleted(t *testing.T) {
	inEveryLayout(t, func(t *testing.T, h *livetest.Fixture, connect func() *redistest.Conn) {
		c, flusher := connect(), connect()
		setKeys(c, 3000)
		flusher.Send(redistest.Encode("flushdb"))
		waittest.Until(t, "a key is gone", func() bool { return c.Do("exists", "k0") == ":0\r\n" })
		c.Do("mset", "a", "new", "k999", "new", "z", "new")
		if got := flusher.Answer() + c.Do("exists", "a", "k999", "z") + c.Do("dbsize"); got != "+OK\r\n:3\r\n:3\r\n" {
			t.Errorf("safety violation: %q", got)
		}
		awaitNoOpenTxns(t, h)
	})
}

// The router gives up as one that has died does, and the client's next request completes its work.
func TestAnAbandonedFlushDeletesAllKeysOrNone(t *testing.T) {
	for _, commits := range []bool{false, true} {
		inEveryLayout(t, func(t *testing.T, h *livetest.Fixture, connect func() *redistest.Conn) {
			c := connect()
			setKeys(c, 3000)
			awaitNoOpenTxns(t, h)
			var finishes atomic.Int64
			h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
				fails := (r.GetTxnFinish() != nil && finishes.Add(1) > 1) || (r.GetTxnDecide() != nil && !commits)
				return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "planned")), fails
			})
			if got := c.Do("flushdb"); (got == "+OK\r\n") != commits {
				t.Fatalf("the flush gets %q", got)
			}
			h.Play(nil)
			exists := []string{"exists"}
			for i := range 3000 {
				exists = append(exists, fmt.Sprint("k", i))
			}
			if got, want := c.Do(exists...), map[bool]string{false: ":3000\r\n", true: ":0\r\n"}[commits]; got != want {
				t.Errorf("safety violation: %q after the flush, want %q", got, want)
			}
		})
	}
}

func TestBelowItsLevelAFlushIsAJob(t *testing.T) {
	inEveryLayout(t, func(t *testing.T, h *livetest.Fixture, connect func() *redistest.Conn) {
		c := connect()
		setKeys(c, 100)
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "planned")), r.GetTxnPrepare().GetFlush()
		})
		if got := c.Do("flushdb") + c.Do("dbsize"); got != "+OK\r\n:0\r\n" {
			t.Errorf("%q", got)
		}
	})
}
