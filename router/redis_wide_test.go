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

// The script deletes as BullMQ's drain does. Its 150,000 keys are more than a job may have, but most are absent.
// Its first writes make it wide without any read.
func TestAScriptDrainsAQueueOverAllShardsInFewRequests(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const (
			jobs  = 25_000
			drain = `for i = 1, 16384 do redis.call('set', 'other' .. i, i) end
			local sum = 0
			for i = 1, ARGV[1] do
				local job = 'q:' .. i
				sum = sum + redis.call('get', job)
				redis.call('del', job, job .. ':a', job .. ':b', job .. ':c', job .. ':d', job .. ':e')
			end
			return sum`
		)
		h := livetest.Open(t, 3, router.Config{})
		c := redistest.Dial(t, h.Router.RedisAddr())
		fill := []string{"mset"}
		for n := 1; n <= jobs; n++ {
			fill = append(fill, fmt.Sprint("q:", n), fmt.Sprint(n))
		}
		if got := c.Do(fill...); got != "+OK\r\n" {
			t.Fatalf("%q", got)
		}
		var pages atomic.Int64
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetScanPage() != nil {
				pages.Add(1)
			}
			return nil, false
		})
		if got := c.Do("eval", drain, "0", fmt.Sprint(jobs)); got != fmt.Sprintf(":%d\r\n", jobs*(jobs+1)/2) || pages.Load() > 500 {
			t.Errorf("%q after %d pages", got, pages.Load())
		}
		if got := c.Do("keys", "q:*"); got != "*0\r\n" {
			t.Errorf("%.100q", got)
		}
	})
}

func TestACommitOverShardsHasALimitForEachShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const write = "for i = 1, 12 do redis.call('set', ARGV[1] .. i, ('v'):rep(2^20)) end redis.call('set', 'other', 1) return 1"
		c := redistest.Dial(t, livetest.Open(t, 8, router.Config{}).Router.RedisAddr())
		if got := c.Do("eval", write, "0", "{t}"); !strings.Contains(got, "bytes for one shard") || c.Do("exists", "{t}1", "other") != ":0\r\n" {
			t.Errorf("%q", got)
		}
		if got := c.Do("eval", write, "0", "k"); got != ":1\r\n" || c.Do("exists", "k1", "k12", "other") != ":3\r\n" {
			t.Errorf("%q", got)
		}
	})
}
