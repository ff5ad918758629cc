package eval_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/routing/transact"
)

func TestScriptsThatWaitForOneKeyShareCommits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var calls, want []string
		for i := range 32 {
			calls, want = append(calls, "eval "+resptest.Increment+" 1 {t}a"), append(want, fmt.Sprint(":", i+1))
		}
		if got, commits := resptest.InOneRound(t, resptest.NewStore(), calls...); fmt.Sprint(got) != fmt.Sprint(want) || commits > 16 {
			t.Errorf("%v in %d commits", got, commits)
		}
	})
}

func TestScriptsOfOneRoundFailAlone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		m := resptest.NewStore()
		m.Data.Put("{t}a", "0")
		const count, large = "eval " + resptest.Increment + " 1 {t}a", "eval return(redis.call('setrange',KEYS[1],2999999,'x')) 1 "
		got, _ := resptest.InOneRound(t, m, count,
			"eval redis.call('incr',KEYS[1])redis.pcall('set',('k'):rep(65536),1) 1 {t}a",
			"watch {t}a; multi; "+count+"; exec",
			"eval redis.call('incr',KEYS[1])redis.call('incr','{t}1')string.rep('x',1e9) 1 {t}a",
			large+"{t}x", large+"{t}y", large+"{t}z", count, "eval return(redis.call('exists','{t}1')) 1 {t}a")
		if fmt.Sprint(got) != "[:1 -ERR *-1 -ERR :3000000 :3000000 :3000000 :2 :0]" {
			t.Errorf("safety violation: %v", got)
		}
	})
}

func TestAScriptRunsAgainAfterAConflict(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		m := resptest.NewStore()
		var conflicts atomic.Int64
		c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
			if resptest.IsCommit(r) && conflicts.Add(-1) >= 0 {
				time.Sleep(time.Millisecond) // on the fake clock, so that the time for retries runs out
				m.Data.Put("a", "10")
			}
			return nil
		}), func(c *resp.Config) { c.RetryTime = time.Millisecond })
		conflicts.Store(2)
		resptest.Exchange(t, c, "eval "+resptest.Increment+" 1 a; get a", ":11 11")
		conflicts.Store(1 << 60)
		resptest.Exchange(t, c, "eval "+resptest.Increment+" 1 a; get a", "-TRYAGAIN 10")
	})
}

func TestAScriptThatOnlyReadsSeesOneMoment(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "{t}b" {
			m.Data.Put("{t}a", "new")
			m.Data.Put("{t}b", "new")
		}
		return nil
	}), nil)
	resptest.Exchange(t, c, "eval_ro return(redis.call('mget','{t}a','{t}b')) 0", "*2 new new")
}

func TestAScriptIsNotRepeatedAfterAnUnknownOutcome(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		m := resptest.NewStore()
		c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
			if !resptest.IsCommit(r) {
				return nil
			}
			m.StartInternal(r, transact.Options{}, func(*kvpb.Response) {})
			return resptest.Refuse(kvpb.Reason_REASON_DEADLINE_PASSED, "")
		}), resptest.Concurrent)
		resptest.Exchange(t, c, "eval "+resptest.Increment+" 1 a; get a", "-UNKNOWN 1")
	})
}

// Another router is sent a plain write before each commit, which waits a while for its reply.
func TestPlainWritesYieldToAScriptThatKeepsConflicting(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const writes = 20
		send, answered := make(chan struct{}, writes), make(chan struct{}, writes)
		var commits atomic.Int64
		m, peers := resptest.NewStore(), resptest.NewMesh(t, 2)
		c := dialPeer(t, peers[0], resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
			if resptest.IsCommit(r) && commits.Add(1) <= writes {
				send <- struct{}{}
				select {
				case <-answered:
				case <-time.After(200 * time.Millisecond): // the write is being held
				}
			}
			return nil
		}), time.Hour)
		plain, ended := dialPeer(t, peers[1], m, time.Hour), make(chan struct{})
		go func() {
			defer close(ended)
			for range send {
				plain.Do("incr", "a")
				answered <- struct{}{}
			}
		}()
		got := c.Do("eval", resptest.Increment, "1", "a")
		close(send)
		<-ended
		if got[0] != ':' || commits.Load() > writes {
			t.Errorf("%q after %d commits", got, commits.Load())
		}
	})
}

// Each script gets its declared key, and then its shard stops answering.
func TestScriptsThatWaitForAShardLeaveRoomForOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const scripts = 300 // more than can run at once
		var waiting atomic.Int64
		outage, end := context.WithCancel(t.Context())
		defer end()
		_, addr := resptest.Serve(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if strings.HasSuffix(string(r.GetGet().GetKey()), "undeclared") {
				waiting.Add(1)
				<-outage.Done()
			}
			return nil
		}), nil)
		conns := make([]*redistest.Conn, scripts)
		for i := range conns {
			conns[i] = redistest.Dial(t, addr)
		}
		for i, c := range conns {
			c.Send(redistest.Encode("eval", "return redis.call('incr', KEYS[1]) + redis.call('incr', KEYS[1] .. 'undeclared')", "1", fmt.Sprintf("{%d}", i)))
		}
		waittest.Until(t, "all scripts wait", func() bool { return waiting.Load() == scripts })
		resptest.Exchange(t, redistest.Dial(t, addr), "eval "+resptest.Increment+" 1 a", ":1")
		end()
		for _, c := range conns {
			if got := c.Answer(); got != ":2\r\n" {
				t.Fatalf("safety violation: %q", got)
			}
		}
	})
}

func TestScriptKillDiscardsTheWrites(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	stuck, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	stuck.Send(redistest.Encode("eval", "redis.call('set', KEYS[1], 1) while true do end", "1", "a"))
	waittest.Until(t, "the script is killed", func() bool { return other.Do("script", "kill") == "+OK\r\n" })
	if got := stuck.Answer(); !strings.Contains(got, "killed") {
		t.Error(got)
	}
	resptest.Exchange(t, other, "get a; script kill", "$-1 -NOTBUSY")
}

func TestScriptsOfASmallRouterGetLessMemory(t *testing.T) {
	for held, want := range map[int64]string{32 << 20: "memory limit of 16 MiB", 256 << 20: ":25000000"} {
		c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.MaxHeldBytes = held })
		if got := c.Do("eval", "return #string.rep('x', 25e6)", "0"); !strings.Contains(got, want) {
			t.Errorf("with a budget of %d: %q, want %q", held, got, want)
		}
	}
}

func TestAScriptNamesItsUnknownCommand(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for args, name := range map[string]string{`'LOLWUT', 'a', 'b'`: `"LOLWUT"`, `'config', 'rewrite'`: `"config rewrite"`, `'a\r\n'`: `"a\r\n"`} {
		if got := c.Do("eval", "redis.call("+args+")", "0"); !strings.HasPrefix(got, "-ERR Unknown Redis command called from script: "+name) {
			t.Errorf("%s: %q", args, got)
		}
	}
}

// Redis 7.0 refuses it.
func TestAScriptMayCallWait(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	if got, want := c.Do("eval", "return redis.call('wait', 1, 0)", "0"), c.Do("wait", "1", "0"); got != want || got[0] != ':' {
		t.Errorf("%q in a script, %q outside", got, want)
	}
}

// BenchmarkRateLimiter includes the client and the fake store.
func BenchmarkRateLimiter(b *testing.B) {
	const source = `local count = redis.call('INCR', KEYS[1])
		if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
		return {count, redis.call('PTTL', KEYS[1])}`
	_, addr := resptest.Serve(b, resptest.NewStore(), nil)
	c := redistest.Dial(b, addr)
	sha := strings.Fields(c.Do("script", "load", source))[1]
	b.ReportAllocs()
	for b.Loop() {
		if got := c.Do("evalsha", sha, "1", "user:1", "86400000"); got[0] != '*' {
			b.Fatal(got)
		}
	}
}
