package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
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
		old      bool
		requests int
	}{{"", false, 1}, {resp.MultiKeyPerKey, false, 2}, {resp.MultiKeyAtomic, true, 2}} {
		m := newFakeStore()
		m.old.Store(test.old)
		c := dialNew(t, m, func(c *resp.Config) { c.MultiKey = test.mode })
		for _, example := range multiKeyExamples {
			before := m.count()
			c.Send(redistest.Encode(strings.Split(example[0], " ")...))
			if got := briefReplies(c.Answer()); got != example[1] || m.count()-before != test.requests {
				t.Errorf("%+v: %s: %s in %d requests", test, example[0], got, m.count()-before)
			}
		}
	}
}

func TestACommandWithOneKeyNeedsNoTransaction(t *testing.T) {
	c := dialNew(t, intercepted{newFakeStore(), func(r *kvpb.Request) *kvpb.Response {
		if txnOf(r) != nil {
			return refuse(kvpb.Reason_REASON_FAULT, "")
		}
		return nil
	}}, nil)
	exchange(t, c, "mset a 1; mset a 2 a 3; mget a a; del a a", "+OK +OK *2 3 3 :1")
}

func TestOnlyACommandBeyondTheLimitsRunsPerKey(t *testing.T) {
	m := newFakeStore()
	s, addr := serve(t, m, nil)
	defer s.TakeBuffers()() // scarce memory is no reason
	c := redistest.Dial(t, addr)
	value := strings.Repeat("v", 3<<20)
	for _, test := range []struct {
		command, want       string
		requests, oversized int
	}{
		{"mset " + numbered("k", 2*optimistic.MaxKeys), "+OK", 1, 0},
		{"exists " + numbered("k", optimistic.MaxKeys), ":8192", 1, 0},
		{"del " + numbered("k", optimistic.MaxKeys+1), ":8193", optimistic.MaxKeys + 1, 1},
		{fmt.Sprintf("mset a %s b %[1]s c %[1]s", value), "+OK", 1 + 3, 2},
		{"mget a b c", fmt.Sprintf("*3 %s %[1]s %[1]s", value), 1 + 3, 3},
	} {
		before := m.count()
		exchange(t, c, test.command, test.want)
		if m.count()-before != test.requests || s.Oversized() != test.oversized {
			t.Errorf("%.20s: %d requests, and %d commands count as too large", test.command, m.count()-before, s.Oversized())
		}
	}
}

func TestALargeMSETNXIsAtomic(t *testing.T) {
	c, pairs := dialNew(t, newFakeStore(), nil), numbered("k", 4000)
	exchange(t, c, "set k3998 x; msetnx "+pairs+"; dbsize; del k3998; msetnx "+pairs+"; dbsize", "+OK :0 :1 :1 :1 :2000")
}

func TestAFailedCommandReportsOneOutcomeForAllItsKeys(t *testing.T) {
	for reason, want := range map[kvpb.Reason]string{
		kvpb.Reason_REASON_NO_QUORUM:       "-CLUSTERDOWN why\r\n",
		kvpb.Reason_REASON_DEADLINE_PASSED: "-UNKNOWN why\r\n",
	} {
		c := dialNew(t, intercepted{newFakeStore(), func(*kvpb.Request) *kvpb.Response { return refuse(reason, "why") }}, nil)
		if got := c.Do("del", "a", "", "b"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// The first transaction takes effect, and its outcome is lost. The cluster then seems to be too old
// for another, so a router that tried again would find a way that succeeds.
func TestNothingRunsAgainWhileACommitIsInDoubt(t *testing.T) {
	for _, command := range []string{
		"mset a 1 b 1",
		"multi; incr a; incr b; exec",
		"eval redis.call('incr','a')if(redis.call('incr','{a}n')==1)then--[[]]redis.call('incr','b')end 1 a",
	} {
		m := newFakeStore()
		var lost atomic.Bool
		c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
			if r.GetLargeTxn() == nil || lost.Swap(true) {
				return nil
			}
			m.do(r)
			m.old.Store(true)
			return refuse(kvpb.Reason_REASON_SESSION_EXPIRED, "")
		}}, nil)
		c.Send(script(command))
		var last string
		for range strings.SplitSeq(command, "; ") {
			last = c.Answer()
		}
		if !strings.HasPrefix(last, "-UNKNOWN") || m.data.WritesOf("a") != 1 {
			t.Errorf("safety violation: %s: %q, and a was written %d times", command, last, m.data.WritesOf("a"))
		}
	}
}

func TestATransactionOverSeveralTagsIsOneRequest(t *testing.T) {
	m := newFakeStore()
	c := dialNew(t, m, nil)
	exchange(t, c, "multi; set a x; incr a; "+strings.Repeat("incr b; ", 2000)+"exec",
		"+OK "+strings.Repeat("+QUEUED ", 2002)+"*2002 +OK -ERR "+strings.TrimPrefix(numbered(":", 2001), ":0 "))
	if m.count() != 1 {
		t.Errorf("%d requests", m.count())
	}
	exchange(t, c, "watch a c; set c 1; multi; incr b; exec; watch a c; multi; incr b; exec", "+OK +OK +OK +QUEUED *-1 +OK +OK +QUEUED *1 :2001")
}

func TestACommandThatNeverFitsTheMemoryLimitRunsPerKey(t *testing.T) {
	s, addr := serve(t, newFakeStore(), func(c *resp.Config) { c.MaxHeldBytes = resp.MaxCommandBytes })
	exchange(t, redistest.Dial(t, addr), "exists "+numbered(strings.Repeat("k", 300), optimistic.MaxKeys), ":0")
	if s.Oversized() != 1 {
		t.Errorf("%d commands count as too large", s.Oversized())
	}
}

func TestAReadDoesNotFailWithTheOtherKeysOfAnEarlierCommand(t *testing.T) {
	c := dialNew(t, intercepted{newFakeStore(), func(r *kvpb.Request) *kvpb.Response {
		if txnOf(r) != nil {
			return refuse(kvpb.Reason_REASON_NO_QUORUM, "")
		}
		return nil
	}}, nil)
	exchange(t, c, "mget a down; get a; exists a down; watch a", "-CLUSTERDOWN $-1 -CLUSTERDOWN +OK")
}

func TestInANamespaceOfOneShardACommandIsAtomicWithAsManyKeysAsAScript(t *testing.T) {
	const n = optimistic.MaxKeys + 1
	s := serveTenantsWithHold(t, func(*fakeStore, func()) bool { return false })
	c, keys := s.dial("shop"), numbered("k", n)
	for _, test := range [][2]string{
		{"mset " + strings.ReplaceAll(keys, " ", " v ") + " v", "+OK"},
		{"mget " + keys, fmt.Sprint("*", n, strings.Repeat(" v", n))},
		{"exists " + keys, fmt.Sprint(":", n)},
		{"del " + numbered("k", optimistic.MaxWideKeys), fmt.Sprint(":", n)},
	} {
		before := s.count()
		exchange(t, c, test[0], test[1])
		if requests := s.count() - before; requests != 1 {
			t.Errorf("%.20s: %d requests", test[0], requests)
		}
	}
	exchange(t, c, "del"+strings.Repeat(" k", optimistic.MaxWideKeys+1), ":0")
	if s.server.Oversized() != 1 {
		t.Errorf("%d commands count as too large", s.server.Oversized())
	}
}
