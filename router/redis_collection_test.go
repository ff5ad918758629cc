package router_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/redistest"
	"github.com/miruvor/miruvor/router"
)

func TestAJobFetchesNodesAndCommitsOpsOverShards(t *testing.T) {
	c := redistest.Dial(t, open(t, 8, router.Config{}).router.RedisAddr())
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
}
