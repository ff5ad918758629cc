package commands_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func setGenerator() generator {
	keys := []string{"s1", "s2", "s3", "{t}s"}
	return generator{keys, formsOf(`sadd K M...; sadd K M...; sadd K M... M...; sadd K M... M...; srem K M...; smove K K M; smove K K M
		sismember K M; smismember K M...; scard K; smembers K; sscan K 0; sscan K 0 OPTION; sscan K x
		spop K COUNT; spop K -1; spop K 1 2; spop nokey; srandmember K COUNT; srandmember nokey; srandmember nokey -2
		sinter K...; sunion K...; sdiff K...; sinterstore K K...; sunionstore K K...; sdiffstore K K...
		sintercard 2 K K; sintercard 1 K LIMIT N; sintercard N K... limit N`, map[string][]string{
		"K":      keys,
		"M":      {"1", "2", "3", "-4", "100", "a", "b", "''", "02"},
		"N":      {"0", "1", "2", "3", "-1", "x"},
		"COUNT":  {"0", "100", "x"},
		"OPTION": {"match ?", "count 100", "count 0", "other 1"},
	})}
}

func TestSetAlgebraReadsLittleOfALargeSet(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		store := resptest.NewStore()
		var received atomic.Int64
		c := resptest.Dial(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
			response := store.Do(r)
			received.Add(int64(response.SizeVT()))
			return response
		}), nil)
		resptest.Exchange(t, c, "sadd large "+resptest.Numbered("member", 20_000)+"; sadd small member7 other", ":20000 :2")
		for command, want := range map[string]string{
			"sinter large small": "*1 member7", "sdiff small large": "*1 other", "sinterstore both large small": ":1",
			"sintercard 3 large missing small": ":0",
		} {
			received.Store(0)
			resptest.Exchange(t, c, command, want)
			if n := received.Load(); n == 0 || n > 20<<10 {
				t.Errorf("%s has read %d bytes", command, n)
			}
		}
		resptest.Exchange(t, c, "sunionstore all large small; sintercard 2 all large; sintercard 2 all large limit 3000; sdiff all large",
			":20001 :20000 :3000 *1 other")
	})
}

func TestSetResultsAboveTheLimitChangeNothing(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for _, key := range []string{"a", "b"} {
		resptest.Exchange(t, c, "sadd "+key+" "+resptest.Numbered(strings.Repeat(key, 60_000), 75), ":75")
	}
	resptest.Exchange(t, c, "set result old; sunionstore result a b; get result", "+OK -ERR old")
	if reply := c.Do("sunion", "a", "b"); !strings.HasPrefix(reply, "*150\r\n") {
		t.Errorf("the same result as a reply is %.80q", reply)
	}
}
