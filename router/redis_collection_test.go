package router_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestAJobFetchesNodesAndCommitsOpsOverShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := redistest.Dial(t, livetest.Open(t, 8, router.Config{}).Router.RedisAddr())
		push := []string{"rpush", "wait"}
		for i := range 2000 {
			push = append(push, fmt.Sprint("job", i))
		}
		c.Do(push...)
		const take = "local id = redis.call('rpoplpush', KEYS[1], KEYS[2]) return redis.call('hset', id, 'state', 'active')"
		got := c.Do("eval", take, "2", "wait", "active") + c.Do("llen", "wait") + c.Do("lindex", "active", "0") + c.Do("hget", "job1999", "state")
		if got := strings.Join(strings.Fields(got), " "); got != ":1 :1999 $7 job1999 $6 active" {
			t.Error(got)
		}
	})
}

func TestPipelinedReadsOfOneCollectionTakeNoLogEntry(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		c := redistest.Dial(t, h.Router.RedisAddr())
		c.Do("hset", "h", "a", "1", "b", "2")
		var logged atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetTxn() != nil || r.GetLargeTxn() != nil {
				logged.Add(1)
			}
			return nil, false
		})
		c.Send(redistest.Encode("hget", "h", "a") + redistest.Encode("hlen", "h") + redistest.Encode("llen", "h") + redistest.Encode("hget", "h", "b"))
		got := c.Answer() + c.Answer() + strings.Fields(c.Answer())[0] + " " + c.Answer()
		if got := strings.Join(strings.Fields(got), " "); got != "$1 1 :2 -WRONGTYPE $1 2" || logged.Load() > 0 {
			t.Errorf("%s, with %d requests for the log", got, logged.Load())
		}
	})
}
