package commands_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func dialWithQuota(t *testing.T, bytes uint64) *redistest.Conn {
	g := resptest.CountingGuard(t)
	g.Enforce(&pdpb.AccessPolicy{
		Quota: &pdpb.Quota{StorageBytes: bytes}, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
	})
	waittest.Until(t, "the data is counted", func() bool { return g.QuotaUsage()[""].StorageBytes > 0 })
	return resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
}

func TestAQuotaCountsTheZerosOfAStringButNotOfABitmap(t *testing.T) {
	for edit, reply := range map[string]string{"setbit k 30000000 1": ":0", "setrange k 3750000 @": ":500000001", "bitfield k set u1 30000000 1": "*1 :0"} {
		script := "eval return(redis.call(unpack(ARGV))) 0 " + edit
		for form, want := range map[string]string{edit: reply, script: reply, "multi; incr n; " + edit + "; exec": "+OK +QUEUED +QUEUED *2 :1 " + reply} {
			c := dialWithQuota(t, 1<<20)
			if got := resptest.Run(c, form); !strings.Contains(got, "this write alone") {
				t.Errorf("%s on a new key: %q", form, got)
			}
			resptest.Exchange(t, c, "exists k n; setbit k 4000000000 1; "+form+"; bitcount k", ":0 :0 "+want+" :2")
		}
	}
}

func TestBitOpStopsAtTwiceTheQuota(t *testing.T) {
	for quota, want := range map[uint64]string{2 << 20: "-OOM :0 -OOM :0", 3 << 20: ":5000001 :1 :5000001 :1"} {
		c := dialWithQuota(t, quota)
		resptest.Exchange(t, c, "setbit k 40000000 1; bitop not a k; exists a; eval return(redis.call('bitop','not','b','k')) 0; exists b", ":0 "+want)
	}
}
