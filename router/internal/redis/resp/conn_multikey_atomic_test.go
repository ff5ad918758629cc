package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// multiKeyExamples run in order. Each command has two different valid keys.
var multiKeyExamples = [][2]string{
	{"mset a 0 b 2 a 1", "+OK"},
	{"mget a  b a", "*4 1 $-1 2 1"},
	{"exists a a none", ":2"},
	{"touch a b", ":2"},
	{"del a  none a", ":1"},
	{"unlink a b", ":1"},
}

func TestACommandWithSeveralKeysIsOneRequestUnlessItRunsPerKey(t *testing.T) {
	for _, test := range []struct {
		mode     string
		requests int
	}{{"", 1}, {resp.MultiKeyPerKey, 2}} {
		m := resptest.NewStore()
		c := resptest.Dial(t, m, func(c *resp.Config) { c.MultiKey, c.Pipelines = test.mode, resp.PipelinesConcurrent })
		for _, example := range multiKeyExamples {
			before := m.Count()
			c.Send(redistest.Encode(strings.Split(example[0], " ")...))
			if got := resptest.Brief(c.Answer()); got != example[1] || m.Count()-before != test.requests {
				t.Errorf("%+v: %s: %s in %d requests", test, example[0], got, m.Count()-before)
			}
		}
	}
}

func TestACommandWithOneKeyNeedsNoTransaction(t *testing.T) {
	c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if resptest.TxnOf(r) != nil {
			return resptest.Refuse(kvpb.Reason_REASON_FAULT, "")
		}
		return nil
	}), resptest.Concurrent)
	resptest.Exchange(t, c, "mset a 1; mset a 2 a 3; mget a a; del a a", "+OK +OK *2 3 3 :1")
}

func TestACommandWithManyKeysIsOneRequestWhileMemoryIsScarce(t *testing.T) {
	m := resptest.NewStore()
	s, addr := resptest.Serve(t, m, nil)
	defer s.TakeBuffers()()
	c := redistest.Dial(t, addr)
	resptest.Exchange(t, c, "mset "+resptest.Numbered("k", 2*optimistic.MaxKeys), "+OK")
	resptest.Exchange(t, c, "exists "+resptest.Numbered("k", optimistic.MaxKeys), ":8192")
	resptest.Exchange(t, c, "del "+resptest.Numbered("k", optimistic.MaxKeys+1), ":8193")
	if m.Count() != 3 {
		t.Errorf("%d requests", m.Count())
	}
}

func TestACommandAboveTheSizeOfATransactionStaysAtomic(t *testing.T) {
	m, value := resptest.NewStore(), strings.Repeat("v", 3<<20)
	var overwrites atomic.Bool
	s, addr := resptest.Serve(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if n := m.Data.Len(); n%3 != 0 || r.GetPut() != nil {
			t.Errorf("safety violation: a key is written alone, or %d of 3 exist", n)
		}
		if string(r.GetFetchNodes().GetKey()) == "{k}c" && overwrites.Swap(false) {
			m.Data.Put("{k}a", "new")
			m.Data.Put("{k}c", "new")
		}
		return nil
	}), nil)
	c := redistest.Dial(t, addr)
	resptest.Exchange(t, c, fmt.Sprintf("mset {k}a %s {k}b %[1]s {k}c %[1]s", value), "+OK")
	resptest.Exchange(t, c, "mget {k}a {k}b {k}c", fmt.Sprintf("*3 %s %[1]s %[1]s", value))
	overwrites.Store(true)
	if got := strings.Count(c.Do("mget", "{k}a", "{k}b", "{k}c"), "new"); got == 1 {
		t.Error("safety violation: MGET shows one of two new values")
	}
	if s.Oversized() != 3 {
		t.Errorf("%d commands count as too large", s.Oversized())
	}
}

func TestALargeMSETNXIsAtomic(t *testing.T) {
	c, pairs := resptest.Dial(t, resptest.NewStore(), nil), resptest.Numbered("k", 4000)
	resptest.Exchange(t, c, "set k3998 x; msetnx "+pairs+"; dbsize; del k3998; msetnx "+pairs+"; dbsize", "+OK :0 :1 :1 :1 :2000")
}

func TestAFailedCommandReportsOneOutcomeForAllItsKeys(t *testing.T) {
	for reason, want := range map[kvpb.Reason]string{
		kvpb.Reason_REASON_NO_QUORUM:       "-CLUSTERDOWN why\r\n",
		kvpb.Reason_REASON_DEADLINE_PASSED: "-UNKNOWN why\r\n",
	} {
		c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(*kvpb.Request) *kvpb.Response { return resptest.Refuse(reason, "why") }), nil)
		if got := c.Do("del", "a", "", "b"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// The first transaction takes effect, and its outcome is lost. A second one would succeed.
func TestNothingRunsAgainWhileACommitIsInDoubt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, command := range []string{
			"mset a 1 b 1",
			"multi; incr a; incr b; exec",
			"eval redis.call('incr','a')if(redis.call('incr','{a}n')==1)then--[[]]redis.call('incr','b')end 1 a",
		} {
			m := resptest.NewStore()
			var lost atomic.Bool
			c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
				if r.GetLargeTxn() == nil || lost.Swap(true) {
					return nil
				}
				m.Do(r)
				return resptest.Refuse(kvpb.Reason_REASON_SESSION_EXPIRED, "")
			}), nil)
			c.Send(resptest.Commands(command))
			var last string
			for range strings.SplitSeq(command, "; ") {
				last = c.Answer()
			}
			if !strings.HasPrefix(last, "-UNKNOWN") || m.Data.WritesOf("a") != 1 {
				t.Errorf("safety violation: %s: %q, and a was written %d times", command, last, m.Data.WritesOf("a"))
			}
		}
	})
}

func TestATransactionOverSeveralTagsIsOneRequest(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, nil)
	resptest.Exchange(t, c, "multi; set a x; incr a; "+strings.Repeat("incr b; ", 2000)+"exec",
		"+OK "+strings.Repeat("+QUEUED ", 2002)+"*2002 +OK -ERR "+strings.TrimPrefix(resptest.Numbered(":", 2001), ":0 "))
	if m.Count() != 1 {
		t.Errorf("%d requests", m.Count())
	}
	resptest.Exchange(t, c, "watch a c; set c 1; multi; incr b; exec; watch a c; multi; incr b; exec", "+OK +OK +OK +QUEUED *-1 +OK +OK +QUEUED *1 :2001")
}

func TestACommandThatNeverFitsTheMemoryLimitIsRefused(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.MaxHeldBytes = resp.MaxCommandBytes })
	got := c.Do(strings.Fields("exists " + resptest.Numbered(strings.Repeat("k", 300), optimistic.MaxKeys))...)
	if !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, "--redis-max-held-bytes") {
		t.Error(got)
	}
}

func TestAReadDoesNotFailWithTheOtherKeysOfAnEarlierCommand(t *testing.T) {
	c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if resptest.TxnOf(r) != nil {
			return resptest.Refuse(kvpb.Reason_REASON_NO_QUORUM, "")
		}
		return nil
	}), orderedShards)
	resptest.Exchange(t, c, "mget a down; get a; exists a down; watch a", "-CLUSTERDOWN $-1 -CLUSTERDOWN +OK")
}

func TestACommandIsAtomicWithAsManyKeysAsAScript(t *testing.T) {
	const n = optimistic.MaxKeys + 1
	s := serveTenantsWithHold(t, func(*resptest.Store, func()) bool { return false })
	c, keys := s.dial("shop"), resptest.Numbered("k", n)
	for _, test := range [][2]string{
		{"mset " + strings.ReplaceAll(keys, " ", " v ") + " v", "+OK"},
		{"mget " + keys, fmt.Sprint("*", n, strings.Repeat(" v", n))},
		{"exists " + keys, fmt.Sprint(":", n)},
		{"del " + resptest.Numbered("k", optimistic.MaxWideKeys), fmt.Sprint(":", n)},
	} {
		before := s.Count()
		resptest.Exchange(t, c, test[0], test[1])
		if requests := s.Count() - before; requests != 1 {
			t.Errorf("%.20s: %d requests", test[0], requests)
		}
	}
	resptest.Exchange(t, c, "set k 1; del"+strings.Repeat(" k", optimistic.MaxWideKeys+1)+"; exists k", "+OK -ERR :1")
	if s.server.Oversized() != 1 {
		t.Errorf("%d commands count as too large", s.server.Oversized())
	}
}
