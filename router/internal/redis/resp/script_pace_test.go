package resp_test

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
)

func TestTheTimeOfAScriptIsChargedToTheQuota(t *testing.T) {
	c := dialNew(t, newFakeStore(), func(c *resp.Config) {
		c.Guard = guardWithQuota(&pdpb.Quota{RequestsPerSecond: 20})
		c.RunTime = 500 * time.Millisecond
	})
	exchange(t, c, "eval return(1) 1 a; eval while(true)do(type)(1)end 1 a", ":1 -ERR")
	exchange(t, c, "get a", "-TRYAGAIN")
}

func TestWhatStoresReadForAScriptIsChargedToTheQuota(t *testing.T) {
	store := newFakeStore()
	store.data.Put("large", strings.Repeat("x", 4<<20))
	c := dialNew(t, store, func(c *resp.Config) { c.Guard = guardWithQuota(&pdpb.Quota{RequestsPerSecond: 5}) })
	exchange(t, c, "eval return(redis.call('strlen',KEYS[1])) 1 large", ":4194304")
	exchange(t, c, "get a", "-TRYAGAIN")
}
