package router_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestACommitOverShardsHasALimitForEachShard(t *testing.T) {
	const write = "for i = 1, 12 do redis.call('set', ARGV[1] .. i, ('v'):rep(2^20)) end redis.call('set', 'other', 1) return 1"
	c := redistest.Dial(t, livetest.Open(t, 8, router.Config{}).Router.RedisAddr())
	if got := c.Do("eval", write, "0", "{t}"); !strings.Contains(got, "bytes for one shard") || c.Do("exists", "{t}1", "other") != ":0\r\n" {
		t.Errorf("%q", got)
	}
	if got := c.Do("eval", write, "0", "k"); got != ":1\r\n" || c.Do("exists", "k1", "k12", "other") != ":3\r\n" {
		t.Errorf("%q", got)
	}
}
