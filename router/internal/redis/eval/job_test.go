package eval_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestRenameKeepsTheTTLWhateverTheClockOfTheRouter(t *testing.T) {
	for _, skew := range []time.Duration{-time.Hour, time.Hour} {
		t.Run(skew.String(), func(t *testing.T) {
			m := resptest.NewStore()
			m.Skew = skew
			c := resptest.Dial(t, m, nil)
			resptest.Exchange(t, c, "set a v ex 600; rename a {a}b; copy {a}b {a}c; mget a {a}b {a}c", "+OK +OK :1 *3 $-1 v v")
			resptest.Exchange(t, c, "multi; set a v ex 600; rename a {a}d; exec; get {a}d", "+OK +QUEUED +QUEUED *2 +OK +OK v")
			resptest.Exchange(t, c, "expire {a}c 601 gt; expire {a}d 601 gt", ":1 :1")
		})
	}
}

func TestJobsFollowTheShardsTimeWhateverTheClockOfTheRouter(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, skew := range []time.Duration{-year, year} {
		t.Run(skew.String(), func(t *testing.T) {
			m := resptest.NewStore()
			m.Skew = skew
			c, now := resptest.Dial(t, m, nil), time.Now().Add(skew)
			past, future := now.Add(-time.Hour).UnixMilli(), now.Add(time.Hour).UnixMilli()
			// The script overwrites its key, so no read has told it the shard's time.
			const expire = "eval redis.call('set','a','v')redis.call('pexpireat','a',%d)return(redis.call('exists','a')) 0; get a"
			resptest.Exchange(t, c, fmt.Sprintf(expire, future), ":1 v")
			resptest.Exchange(t, c, fmt.Sprintf(expire, past), ":0 $-1")
			resptest.Exchange(t, c, fmt.Sprintf("eval return(redis.call('set','b','v','pxat',%d)) 1 b; get b", future), "+OK v")
			resptest.Exchange(t, c, fmt.Sprintf("eval redis.call('xadd','s','*','f','v') 1 s; xtrim s minid %d; xtrim s minid %d", past, future), "$-1 :0 :1")
		})
	}
}

func TestTheRepliesThatAScriptReadsAreCharged(t *testing.T) {
	m := resptest.NewStore()
	m.Data.Put("a", strings.Repeat("x", 1<<20))
	s, addr := resptest.Serve(t, m, func(c *resp.Config) { c.MaxHeldBytes = 16 << 20 })
	c := redistest.Dial(t, addr)
	const read = "eval return(#redis.call('mget',unpack(ARGV))) 1 a"
	resptest.Exchange(t, c, read+" a a; "+read+strings.Repeat(" a", 17), ":2 -ERR")
	waittest.Until(t, "all memory is released", func() bool { return resptest.Metric(s, "held_bytes") == 0 })
}

// A shard refuses a whole Txn whose reads return too much.
func TestAScriptRunsAgainIfItsKeysHaveGrownLarge(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		m := resptest.NewStore()
		var grown atomic.Bool
		c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
			if !resptest.IsCommit(r) || len(r.GetTxn().ElseOps) == 0 || grown.Swap(true) {
				return nil
			}
			for _, key := range []string{"a", "{a}b", "{a}c"} {
				m.Data.Put(key, strings.Repeat("x", 3<<20))
			}
			return nil
		}), nil)
		resptest.Exchange(t, c, "eval return(redis.call('exists',unpack(KEYS))) 3 a {a}b {a}c", ":3")
	})
}

func TestAnExtremeExpiryDoesNotFailTheOtherScriptsOfItsRound(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const count = "eval " + resptest.Increment + " 1 {t}a"
		got, _ := resptest.InOneRound(t, resptest.NewStore(), count, "set {t}b v px 9000000000000000000; eval redis.call('rename',KEYS[1],'{t}c') 1 {t}b", count)
		if fmt.Sprint(got) != "[:1 $-1 :2]" {
			t.Error(got)
		}
	})
}

// A prediction assumes that each call adds one to the counter, so it finds some of these keys and misses the others.
func TestEachScriptOfARoundReadsTheKeyThatItDerives(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const calls = 8
		const call = "eval return(tonumber(redis.call('get','{t}job:'..redis.call('incrby',KEYS[1],2)))) 1 {t}next"
		m := resptest.NewStore()
		for id := range 2*calls + 1 {
			m.Data.Put(fmt.Sprint("{t}job:", id), fmt.Sprint(100+id))
		}
		got, _ := resptest.InOneRound(t, m, slices.Repeat([]string{call}, calls)...)
		if fmt.Sprint(got) != "[:102 :104 :106 :108 :110 :112 :114 :116]" {
			t.Error(got)
		}
	})
}

func TestACommandWithSeveralKeysHasTheTimeLimitOfAScript(t *testing.T) {
	const limit = 20 * time.Millisecond
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.RunTime = limit })
	resptest.Exchange(t, c, "sadd s "+resptest.Numbered("m", 2000), ":2000")
	union := "zunionstore out 2000 " + strings.Repeat("s ", 1999) + "s"
	for _, command := range []string{union, resptest.CallArgs + union} {
		if got := c.Do(strings.Fields(command)...); !strings.Contains(got, "time limit of "+limit.String()) {
			t.Errorf("%.30s: %q", command, got)
		}
	}
	resptest.Exchange(t, c, "exists out", ":0")
}

func TestTheTimeOfAScriptIsChargedToTheQuota(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) {
		c.Guard = resptest.GuardWithQuota(&pdpb.Quota{RequestsPerSecond: 20})
		c.RunTime = 500 * time.Millisecond
	})
	resptest.Exchange(t, c, "eval return(1) 1 a; eval while(true)do(type)(1)end 1 a", ":1 -ERR")
	resptest.Exchange(t, c, "get a", "-TRYAGAIN")
}

func TestWhatStoresReadForAScriptIsChargedToTheQuota(t *testing.T) {
	store := resptest.NewStore()
	store.Data.Put("large", strings.Repeat("x", 4<<20))
	c := resptest.Dial(t, store, func(c *resp.Config) { c.Guard = resptest.GuardWithQuota(&pdpb.Quota{RequestsPerSecond: 5}) })
	resptest.Exchange(t, c, "eval return(#redis.call('get',KEYS[1])) 1 large", ":4194304")
	resptest.Exchange(t, c, "get a", "-TRYAGAIN")
}
