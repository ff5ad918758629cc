package commands_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestMemoryUsageCountsTheKeyAndItsElements(t *testing.T) {
	store := resptest.NewStore()
	c := resptest.Dial(t, store, nil)
	resptest.Exchange(t, c, "memory usage none", "$-1")
	if n := store.Count(); n != 1 {
		t.Errorf("it takes %d requests", n)
	}
	checkMemoryUsage(t, c)
}

func TestMemoryUsageWorksBeforeTheLevelOfNamespaces(t *testing.T) {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{})
	checkMemoryUsage(t, resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g }))
}

func checkMemoryUsage(t *testing.T, c *redistest.Conn) {
	resptest.Exchange(t, c, "memory usage none; set s abcd; memory usage s; hset h ab cde f g; memory usage h samples 0; "+
		"sadd set ab; memory usage set; zadd z 10 abc; memory usage z", "$-1 +OK :5 :2 :8 :1 :5 :1 :6")
	resptest.Exchange(t, c, "multi; append s ef; memory usage s; memory usage none; exec", "+OK +QUEUED +QUEUED +QUEUED *3 :6 :7 $-1")
	resptest.Exchange(t, c, resptest.CallArgs+"memory usage s", ":7")

	push := []string{"rpush", "l"}
	for range 1000 { // more than the sample
		push = append(push, "0123456789")
	}
	c.Do(push...)
	if got := c.Do("eval", "return redis.call('memory', 'usage', 'l')", "0"); got != ":10001\r\n" {
		t.Errorf("a script gets %q for a list of 10,000 bytes", got)
	}
	resptest.Exchange(t, c, "memory usage l samples; memory usage l samples x; memory usage l samples -1; memory usage l other 1", "-ERR -ERR -ERR -ERR")
}
