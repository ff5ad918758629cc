package resp_test

import (
	"context"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestCommandsInPartsMatchRedis(t *testing.T) {
	redis := redistest.Redis(t)
	keys := resptest.Numbered("k", 3000)
	input := redistest.Encode("set", "empty", "") + resptest.Commands(strings.ReplaceAll(
		"mset KEYS k0 last; mget KEYS empty k0; exists KEYS k0; mset KEYS odd; get k0; del KEYS k0; touch KEYS empty", "KEYS", keys))
	want := repliesOf(t, redis, input)
	for _, test := range []struct {
		mode   string
		scarce bool
	}{{resp.MultiKeyPerKey, false}, {resp.MultiKeyPerKey, true}, {resp.MultiKeyAtomic, true}} {
		s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MultiKey = test.mode })
		release := func() {}
		if test.scarce {
			release = s.TakeBuffers()
		}
		if got := repliesOf(t, addr, input); got != want {
			t.Errorf("%+v: the replies end in %q, want %q", test, got[max(0, len(got)-200):], want[len(want)-200:])
		}
		release()
	}
}

func TestABadKeyInTheLastPartRefusesTheWholeCommand(t *testing.T) {
	got := converse(t, resptest.NewStore(),
		strings.NewReader(resptest.Commands("mset "+resptest.Numbered("k", 34_000)+" "+strings.Repeat("k", 5000)+" v; exists k0")))
	if got != "-ERR the key has more than 4096 bytes, the maximum\r\n:0\r\n" {
		t.Errorf("%q", got)
	}
}

func TestIdleConnectionsKeepNoBuffersOfMessagesOrPipelines(t *testing.T) {
	const clients = 100
	_, addr := resptest.Serve(t, forgetful{resptest.NewStore()}, nil)
	var idle []*redistest.Conn
	for range clients {
		c := redistest.Dial(t, addr)
		c.Do("hello", "3")
		c.Do("subscribe", "news")
		idle = append(idle, c)
	}
	before := inUse()
	redistest.Dial(t, addr).Do("publish", "news", strings.Repeat("m", 60_000))
	for _, c := range idle {
		c.Answer()
		c.Send(resptest.Commands("mget " + resptest.Numbered(strings.Repeat("k", 100), 1000)))
		c.Answer()
	}
	waittest.Until(t, "each holds little more than before", func() bool { return (inUse()-before)/clients < 12<<10 })
	if got := idle[0].Do("ping"); got != "+PONG\r\n" {
		t.Error(got)
	}
}

func TestAnIdleTransactionLosesScarceMemoryAndHasNoEffect(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxHeldBytes, c.CommandTimeout = 16<<20, time.Second })
		c := redistest.Dial(t, addr)
		c.Do("multi")
		for range 3 {
			c.Do("set", "a", strings.Repeat("v", 3<<20))
		}
		waittest.Until(t, "its memory is free", func() bool { return s.Held() == 0 })
		if got := c.Do("set", "a", "late"); got != "+QUEUED\r\n" {
			t.Errorf("a further command: %q", got)
		}
		if got := c.Do("exec"); !strings.HasPrefix(got, "-EXECABORT Transaction discarded because of: it was idle") {
			t.Errorf("EXEC: %q", got)
		}
		if got := c.Do("exists", "a"); got != ":0\r\n" {
			t.Errorf("safety violation: the aborted transaction wrote its key: %q", got)
		}
	})
}

// observed calls after when a request has its answer.
type observed struct {
	resp.Store
	after func()
}

func (o *observed) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	o.Store.Start(ctx, r, respond)
	o.after()
}

func TestAPipelineFetchesFewLargePreviousValuesAtOnce(t *testing.T) {
	const commands, maxHeld = 60, 16 << 20
	var server atomic.Pointer[resp.Server]
	var most atomic.Int64
	store := &observed{generous{resptest.NewStore(), make([]byte, 1<<20)}, func() { most.Store(max(most.Load(), server.Load().Held())) }}
	s, addr := resptest.Serve(t, store, func(c *resp.Config) { c.MaxHeldBytes = maxHeld })
	server.Store(s)
	c := redistest.Dial(t, addr)
	c.Send(resptest.Commands("getdel " + strings.ReplaceAll(resptest.Numbered("k", commands), " ", "; getdel ")))
	for range commands {
		c.Answer()
	}
	if most.Load() > maxHeld {
		t.Errorf("%d MiB were held", most.Load()>>20)
	}
}

func TestClientInfoHasTheFieldsOfRedis(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	ours := c.Do("client", "info")
	const ofRedis7 = "addr laddr fd name age idle flags db sub psub ssub multi qbuf qbuf-free argv-mem multi-mem rbs " +
		"rbp obl oll omem tot-mem events cmd user redir resp"
	for field := range strings.FieldsSeq(ofRedis7) {
		if !strings.Contains(ours, " "+field+"=") {
			t.Errorf("%s is missing in %q", field, ours)
		}
	}
	if info := c.Do("info", "server"); !regexp.MustCompile(`\nrun_id:[0-9a-f]{40}\r`).MatchString(info) {
		t.Errorf("run_id is missing in %q", info)
	}
}
