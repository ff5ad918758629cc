package router_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestEveryKeyBelongsToClients(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{RedisAllowFlush: true})
		c := redistest.Dial(t, h.Router.RedisAddr())
		sha := strings.Fields(c.Do("script", "load", "return redis.call('get', KEYS[1])"))[1]
		key := "\xff\xfe\x00miruvor/{scripts}" + sha
		for _, step := range [][2]string{
			{"dbsize", ":0\r\n"},
			{"set " + key + " v", "+OK\r\n"},
			{"evalsha " + sha + " 1 " + key, "$1\r\nv\r\n"},
			{"script flush", "+OK\r\n"},
			{"keys *", redistest.Encode(key)},
			{"flushall", "+OK\r\n"},
			{"get " + key, "$-1\r\n"},
		} {
			if got := c.Do(strings.Fields(step[0])...); got != step[1] {
				t.Errorf("%q: %q, want %q", step[0], got, step[1])
			}
		}
	})
}
