package commands_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestMemoryUsageCountsTheKeyAndItsElements(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		store := resptest.NewStore()
		c := resptest.Dial(t, store, nil)
		resptest.Exchange(t, c, "memory usage none", "$-1")
		if n := store.Count(); n != 1 {
			t.Errorf("it takes %d requests", n)
		}
		checkMemoryUsage(t, c)
	})
}

func TestMemoryUsageWithAllSamplesFindsOneLargeElement(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do(append([]string{"rpush", "l"}, slices.Repeat([]string{"12345678"}, 50_000)...)...)
	c.Do("rpush", "l", strings.Repeat("x", 3_000_000))
	resptest.Exchange(t, c, "memory usage l samples 0", ":3500003")
}

func checkMemoryUsage(t *testing.T, c *redistest.Conn) {
	resptest.Exchange(t, c, "memory usage none; set s abcd; memory usage s; hset h ab cde f g; sadd set ab; zadd z 10 abc", "$-1 +OK :5 :2 :1 :1")
	resptest.Exchange(t, c, "memory usage h samples 0; memory usage set; memory usage z", ":28 :15 :36")
	resptest.Exchange(t, c, "multi; append s ef; memory usage s; memory usage none; exec", "+OK +QUEUED +QUEUED +QUEUED *3 :6 :7 $-1")
	resptest.Exchange(t, c, resptest.CallArgs+"memory usage s", ":7")

	push := []string{"rpush", "l"}
	for range 1000 { // more than the sample
		push = append(push, "0123456789")
	}
	c.Do(push...)
	if got := c.Do("eval", "return redis.call('memory', 'usage', 'l')", "0"); got != ":12001\r\n" {
		t.Errorf("a script gets %q for a list of 10,000 bytes", got)
	}
	resptest.Exchange(t, c, "memory usage l samples; memory usage l samples x; memory usage l samples -1; memory usage l other 1", "-ERR -ERR -ERR -ERR")
}
