package resp_test

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/resp"
)

func TestTheTimeOfAScriptIsChargedToTheQuota(t *testing.T) {
	c := dialNew(t, newFakeStore(), func(c *resp.Config) {
		c.Guard = guardWithQuota(&pdpb.Quota{RequestsPerSecond: 20})
		c.RunTime = 500 * time.Millisecond
	})
	exchange(t, c, "eval return(1) 1 a; eval while(true)do(type)(1)end 1 a", ":1 -ERR")
	exchange(t, c, "get a", "-TRYAGAIN")
}
