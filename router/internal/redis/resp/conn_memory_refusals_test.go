package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestWhatCanNeverFitGetsERRWithItsCommandAndItsLimit(t *testing.T) {
	m := resptest.NewStore()
	numbered := func(n int) (keys []string) {
		for i := range n {
			keys = append(keys, fmt.Sprint("k", i))
		}
		return keys
	}
	for _, key := range numbered(20) {
		m.Data.Put(key, strings.Repeat("x", 1<<20))
	}
	server, addr := resptest.Serve(t, m, func(c *resp.Config) { c.MaxHeldBytes = 16 << 20 })
	c := redistest.Dial(t, addr)
	for range 10 {
		c.Do(slices.Concat([]string{"rpush", "long"}, numbered(20_000))...)
	}
	for _, test := range []struct {
		args []string
		want string
	}{
		{strings.Fields("sort long alpha limit 0 1"), "-ERR 'sort' needs more than the 16777216 bytes of memory"},
		{
			slices.Concat([]string{"eval", "for _, k in ipairs(KEYS) do redis.call('get', k) end", "20"}, numbered(20)),
			"-ERR 'eval' needs more than the 16777216 bytes",
		},
		{slices.Concat([]string{"mget"}, numbered(20)), "-ERR the transaction needs more than the 16777216 bytes of memory"},
		{slices.Concat([]string{"blpop"}, numbered(5000)[20:], []string{"0"}), "-ERR 'blpop' needs more memory than this router has for blocked clients"},
	} {
		if got := c.Do(test.args...); !strings.HasPrefix(got, test.want) {
			t.Errorf("%.60s: %.200q, want %q", strings.Join(test.args, " "), got, test.want)
		}
		// A reply can precede the release of what its command has read, and the next case needs an idle router.
		waittest.Until(t, "all memory is released", func() bool { return server.Held() == 0 })
	}

	// What would fit an idle router may be tried again.
	other := redistest.Dial(t, addr)
	other.Do("multi")
	for range 4 {
		other.Do("set", "a", strings.Repeat("x", 3<<20))
	}
	resptest.Exchange(t, c, "mget k0 k1 k2 k3 k4 k5; eval return(#redis.call('mget',unpack(KEYS))) 6 k0 k1 k2 k3 k4 k5", "-TRYAGAIN -TRYAGAIN")
}
