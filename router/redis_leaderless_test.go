package router_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// loseShard makes all stores refuse the requests for a key's shard, until restore is called.
func loseShard(h *livetest.Fixture, key string) (refusals *atomic.Int64, restore func()) {
	lost := h.ShardOf(key)
	refusals = &atomic.Int64{}
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		if ident.ShardID(r.Target.Shard) != lost {
			return nil, false
		}
		refusals.Add(1)
		return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "no leader")), true
	})
	return refusals, func() { h.Play(nil) }
}

// The deadline is so far away that a command which waits for the others never ends.
func TestCommandsThatWaitForALostShardHoldUpNoOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		commands := []string{
			"mset SHARED 1 OTHER 1", "multi; incr SHARED; incr OTHER; exec",
			"eval redis.call('incr',KEYS[1])redis.call('incr',KEYS[2]) 2 SHARED OTHER",
			"eval redis.call('incr',KEYS[1])redis.call('set',ARGV[1],1) 1 SHARED OTHER",
		}
		for lost := range 2 { // it is the home of the transactions, or not
			h := livetest.Open(t, 8, router.Config{DefaultTimeout: 10 * time.Minute})
			keys := livetest.KeysOfStores(h, 3)
			run := func(c *redistest.Conn, commands, other string) (reply string) {
				for command := range strings.SplitSeq(strings.NewReplacer("SHARED", keys[1-lost], "OTHER", other).Replace(commands), "; ") {
					reply = c.Do(strings.Fields(command)...)
				}
				return reply
			}
			refusals, restore := loseShard(h, keys[lost])
			var waiting sync.WaitGroup
			for i := range 16 {
				c := redistest.Dial(t, h.Router.RedisAddr())
				waiting.Go(func() {
					if got := run(c, commands[i%len(commands)], keys[lost]); got[0] == '-' {
						t.Errorf("after the shard has returned: %s: %q", commands[i%len(commands)], got)
					}
				})
			}
			waittest.Until(t, "the commands wait", func() bool { return refusals.Load() > 50 })
			c := redistest.Dial(t, h.Router.RedisAddr())
			for range 5 {
				for _, command := range append(commands, "incr SHARED") {
					if got := run(c, command, keys[2]); got[0] == '-' {
						t.Errorf("%s: %q", command, got)
					}
				}
			}
			restore()
			waiting.Wait()
			h.Get(t, keys[lost]) // it waits for the last commit to reach the shard
			if got := h.Applied(keys[lost]); got != 16 {
				t.Errorf("safety violation: 16 commands wrote the key %d times", got)
			}
		}
	})
}
