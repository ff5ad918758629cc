package eval_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// dialSlowShard connects to a shard whose clock advances by an hour before each request. It starts
// far ahead of the router's, so an expiry by the router's clock has always passed.
func dialSlowShard(t *testing.T) *redistest.Conn {
	m := resptest.NewStore()
	m.Skew = 1000 * time.Hour
	return resptest.Dial(t, resptest.Intercept(m, func(*kvpb.Request) *kvpb.Response {
		m.Mu.Lock()
		defer m.Mu.Unlock()
		m.Skew += time.Hour
		return nil
	}), nil)
}

func TestAScriptThatWritesBackATTLKeepsTheExpiry(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, test := range []struct{ source, key string }{
			{"redis.call('set', 'a', 1, 'px', redis.call('pttl', 'a'))", "a"},
			{"redis.call('psetex', 'a', redis.call('pttl', 'a'), 1)", "a"},
			{"redis.call('getex', 'a', 'px', redis.call('pttl', 'a'))", "a"},
			{"for i = 1, 3 do redis.call('pexpire', 'a', redis.call('pttl', 'a')) end", "a"},
			{"redis.call('set', '{a}new', 1, 'px', redis.call('pttl', 'a'))", "{a}new"},
			{"redis.call('pttl', '{a}b') redis.call('pexpire', '{a}b', redis.call('pttl', 'a'))", "{a}b"},
			{"redis.call('rename', 'a', '{a}b') redis.call('set', 'a', 1, 'px', redis.call('pttl', '{a}b'))", "a"},
		} {
			c := dialSlowShard(t)
			resptest.Exchange(t, c, "set a 0 ex 360000; set {a}b 0 ex 720000", "+OK +OK")
			want := c.Do("pexpiretime", "a")
			reply := c.Do("eval", test.source, "0")
			if got := c.Do("pexpiretime", test.key); got != want || reply[0] == '-' {
				t.Errorf("%s: %q, expires at %q, want %q", test.source, reply, got, want)
			}
		}
	})
}

// The lock's TTL is 90 minutes. It exists an hour after the commit only if it started there.
func TestATTLStartsAtTheCommitUnlessTheScriptHasReadOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, before := range []string{
			"redis.call('get', 'a')",
			"redis.call('get', 'a') redis.call('pttl', KEYS[1])",
			"redis.call('expire', 'a', 9) redis.call('pttl', 'a')",
		} {
			c := dialSlowShard(t)
			resptest.Exchange(t, c, "set a 0 ex 360000", "+OK")
			c.Do("eval", before+" redis.call('set', KEYS[1], 1, 'ex', 5400)", "1", "{a}lock")
			if got := c.Do("exists", "{a}lock"); got != ":1\r\n" {
				t.Errorf("safety violation: after %s the lock ended early", before)
			}
		}
	})
}

// X23.
func TestAScriptReadsUnconfirmedOnlyWhileItKeepsWriting(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var unconfirmed atomic.Int64
		c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if r.GetGet().GetUnconfirmed() {
				unconfirmed.Add(1)
			}
			return nil
		}), nil)
		for range 20 {
			c.Do("eval", "if tonumber(redis.call('get', KEYS[1]) or 0) < 10 then redis.call('incr', KEYS[1]) end", "1", "k")
		}
		if n := unconfirmed.Load(); n != 3 {
			t.Errorf("%d reads were unconfirmed, want those of the ninth to the eleventh call", n)
		}
	})
}

func TestAScriptDoesNotFailOnAStateThatNeverExisted(t *testing.T) {
	for _, mishap := range []string{
		"while true do end",
		"while true do redis.call('get', '{t}a') end",
		"string.rep('x', 1e9)",
		"for i = 1, 16385 do redis.call('set', '{t}' .. i, 1) end",
		"error('unequal')",
	} {
		m := resptest.NewStore()
		var changed atomic.Bool
		c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
			if string(r.GetGet().GetKey()) == "{t}b" && !changed.Swap(true) {
				m.Data.Put("{t}a", "1")
				m.Data.Put("{t}b", "1")
			}
			return nil
		}), nil)
		source := "if redis.call('get', '{t}a') ~= redis.call('get', '{t}b') then " + mishap + " end return redis.call('incr', '{t}runs')"
		if got := c.Do("eval", source, "0"); got != ":1\r\n" {
			t.Errorf("%s: %q", mishap, got)
		}
	}
}

// The validation of the running script gets no answer, and that of its failure finds a change.
func TestAKilledScriptDoesNotRunAgain(t *testing.T) {
	m := resptest.NewStore()
	var validations atomic.Int64
	_, addr := resptest.Serve(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if resptest.IsCommit(r) && validations.Add(1) == 1 {
			<-t.Context().Done()
		}
		return nil
	}), nil)
	stuck, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	stuck.Send(redistest.Encode("eval", "while redis.call('exists', 'a', '{a}b') == 0 do end", "1", "a"))
	waittest.Until(t, "the script is validated", func() bool { return validations.Load() == 1 })
	m.Data.Put("a", "1")
	waittest.Until(t, "the script is killed", func() bool { return other.Do("script", "kill") == "+OK\r\n" })
	if got := stuck.Answer(); !strings.Contains(got, "killed") {
		t.Error(got)
	}
}
