package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
)

func TestRenameKeepsTheTTLWhateverTheClockOfTheRouter(t *testing.T) {
	for _, skew := range []time.Duration{-time.Hour, time.Hour} {
		t.Run(skew.String(), func(t *testing.T) {
			m := newFakeStore()
			m.skew = skew
			c := dialNew(t, m, nil)
			exchange(t, c, "set a v ex 600; rename a {a}b; copy {a}b {a}c; mget a {a}b {a}c", "+OK +OK :1 *3 $-1 v v")
			exchange(t, c, "multi; set a v ex 600; rename a {a}d; exec; get {a}d", "+OK +QUEUED +QUEUED *2 +OK +OK v")
			exchange(t, c, "expire {a}c 601 gt; expire {a}d 601 gt", ":1 :1")
		})
	}
}

func TestTheRepliesThatAScriptReadsAreCharged(t *testing.T) {
	m := newFakeStore()
	m.data.Put("a", strings.Repeat("x", 1<<20))
	s, addr := serve(t, m, func(c *resp.Config) { c.MaxHeldBytes = 16 << 20 })
	c := redistest.Dial(t, addr)
	const read = "eval return(#redis.call('mget',unpack(ARGV))) 1 a"
	exchange(t, c, read+" a a; "+read+strings.Repeat(" a", 17), ":2 -ERR")
	waittest.Until(t, "all memory is released", func() bool { return s.Held() == 0 })
}

// A shard refuses a whole Txn whose reads return too much.
func TestAScriptRunsAgainIfItsKeysHaveGrownLarge(t *testing.T) {
	m := newFakeStore()
	var grown atomic.Bool
	c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if !isCommit(r) || len(r.GetTxn().ElseOps) == 0 || grown.Swap(true) {
			return nil
		}
		for _, key := range []string{"a", "{a}b", "{a}c"} {
			m.data.Put(key, strings.Repeat("x", 3<<20))
		}
		return refuse(kvpb.Reason_REASON_TOO_LARGE, "")
	}}, nil)
	exchange(t, c, "eval return(redis.call('exists',unpack(KEYS))) 3 a {a}b {a}c", ":3")
}

func TestAnExtremeExpiryDoesNotFailTheOtherScriptsOfItsRound(t *testing.T) {
	const count = "eval " + increment + " 1 {t}a"
	got, _ := inOneRound(t, newFakeStore(), count, "set {t}b v px 9000000000000000000; eval redis.call('rename',KEYS[1],'{t}c') 1 {t}b", count)
	if fmt.Sprint(got) != "[:1 $-1 :2]" {
		t.Error(got)
	}
}
