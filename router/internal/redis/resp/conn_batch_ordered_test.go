package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/request"
)

// orderedShards keeps the order in a cluster in which the first letter of a key names its shard.
func orderedShards(c *resp.Config) {
	c.Pipelines = resp.PipelinesOrdered
	c.ShardOf = func(key []byte) ident.ShardID { return ident.ShardID(key[0]) }
}

func TestAnOrderedPipelinePublishesBeforeItsNextWrite(t *testing.T) {
	m := resptest.NewStore()
	_, addr := resptest.Serve(t, m, orderedShards)
	c, subscriber := redistest.Dial(t, addr), redistest.Dial(t, addr)
	subscriber.Do("subscribe", "news")
	g := closeGate(m, "a")
	defer g.open("a")
	c.Send(resptest.Pipeline("publish news first", "set a 1"))
	g.await(t, "a")
	if got := subscriber.Answer(); !strings.Contains(got, "first") {
		t.Errorf("the subscriber gets %q", got)
	}
}

// While the first command waits, a second client must see nothing of the command behind it.
func TestAnOrderedPipelineLetsNoCommandPass(t *testing.T) {
	for _, later := range [][]string{
		{"set b 2"}, {"mset b 2 c 3"}, {"multi", "set b 2", "exec"}, {"eval redis.call('set','b',2) 1 b"},
	} {
		t.Run(fmt.Sprint(later), func(t *testing.T) {
			m := resptest.NewStore()
			_, addr := resptest.Serve(t, m, orderedShards)
			c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
			g := closeGate(m, "a")
			m.Mu.Lock()
			holdsA := m.Hold
			m.Hold = func(r *kvpb.Request, carryOut func()) bool {
				if len(resptest.KeysOfRequest(r)) > 1 && string(resptest.KeysOfRequest(r)[0]) == "a" {
					t.Errorf("commands for two shards share a request: %v", r)
					r = &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("a")}}}
				}
				return holdsA(r, carryOut)
			}
			m.Mu.Unlock()
			c.Send(resptest.Pipeline(append([]string{"set a 1"}, later...)...))
			g.await(t, "a")
			for range 20 {
				resptest.Exchange(t, other, "get b", "$-1")
			}
			g.open("a")
			for range 1 + len(later) {
				c.Answer()
			}
			resptest.Exchange(t, other, "get b", "2")
		})
	}
}

func TestConsecutiveCommandsForOneShardShareARequest(t *testing.T) {
	for _, test := range []struct {
		name           string
		change         func(*resp.Config)
		commands, want string
		requests       int
	}{
		{
			"one shard", resptest.InShop, "hset job f 1; lpush queue 1; get job; multi; incr n; incr n; exec; ping; mset a 1 b 2; mget a b n; del a",
			":1 :1 -WRONGTYPE +OK +QUEUED +QUEUED *2 :1 :2 +PONG +OK *3 1 2 2 :1", 1,
		},
		{"reads", resptest.InShop, "get a; hlen b; exists c d", "$-1 :0 :0", 1},
		{"spread", orderedShards, "set a1 1; incr a2; get a1; set b1 1; get b2; get a2", "+OK :1 1 +OK $-1 1", 3},
	} {
		t.Run(test.name, func(t *testing.T) {
			m := resptest.NewStore()
			resptest.Exchange(t, resptest.Dial(t, m, test.change), test.commands, test.want)
			if m.Count() != test.requests {
				t.Errorf("%d requests, want %d", m.Count(), test.requests)
			}
		})
	}
}

func TestARunThatIsTooLargeRunsOneCommandAfterTheOther(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), resptest.InShop)
	resptest.Exchange(t, c, "setrange large 4000000 x", ":4000001")
	c.Send(resptest.Commands("incr n; get large; get large; mget large n; incr n"))
	for _, want := range []string{":1\r\n", "$4000001", "$4000001", "*2\r\n$4000001", ":2\r\n"} {
		if got := c.Answer(); !strings.HasPrefix(got, want) {
			t.Errorf("%.100q, want %q", got, want)
		}
	}
}

// The write could still take effect, after the later commands.
func TestNoCommandFollowsAWriteInDoubt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, first := range []string{"set a 1", "eval redis.call('set','a',1) 1 a"} {
			for _, later := range []string{"set b 1", "eval redis.call('set','b',1) 0", "publish news 1", "flushall", "blpop b 0"} {
				var failed atomic.Bool
				m := resptest.NewStore()
				c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
					if r.GetGet() == nil && !failed.Swap(true) {
						return resptest.Refuse(kvpb.Reason_REASON_DEADLINE_PASSED, "")
					}
					return nil
				}), orderedShards)
				c.Send(resptest.Commands(first + "; " + later + "; set c 1"))
				if got := resptest.Brief(c.Answer() + c.Answer()); got != "-UNKNOWN -TRYAGAIN" {
					t.Errorf("%s; %s: %s", first, later, got)
				}
				joins := later == "publish news 1" || (later == "set b 1" && first == "set a 1")
				if joins && resptest.Brief(c.Answer()) != "-TRYAGAIN" { // it has joined the first batch
					t.Errorf("%s; %s: the next command is not refused", first, later)
				}
				expectClosed(t, c)
				if got := m.Keys(); len(got) > 0 {
					t.Errorf("%s; %s writes %q", first, later, got)
				}
			}
		}
	})
}

// The first call runs for so long that it commits alone. By then, the later ones are queued or wait to be started.
func TestNoScriptFollowsAScriptInDoubt(t *testing.T) {
	const script = "local began = os.clock() repeat until os.clock() >= began + ARGV[1] return redis.call('incr', KEYS[1])"
	for _, later := range []int{6, 300} {
		var failing atomic.Bool
		_, addr := resptest.Serve(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if request.Writes(r) && failing.Swap(false) {
				return resptest.Refuse(kvpb.Reason_REASON_DEADLINE_PASSED, "")
			}
			return nil
		}), orderedShards)
		c := redistest.Dial(t, addr)
		call := "evalsha " + resptest.Brief(c.Do("script", "load", script)) + " 1 a "
		resptest.Exchange(t, c, call+"0", ":1")
		failing.Store(true)
		c.Send(resptest.Commands(call + "0.1" + strings.Repeat("; "+call+"0", later)))
		if got := resptest.Brief(c.Answer() + c.Answer()); got != "-UNKNOWN -TRYAGAIN" {
			t.Fatalf("the first two of %d calls: %s", 1+later, got)
		}
		for reply, err := c.Read(); err == nil; reply, err = c.Read() {
			if resptest.Brief(reply) != "-TRYAGAIN" {
				t.Fatalf("a later one of %d calls: %q", 1+later, reply)
			}
		}
		resptest.Exchange(t, redistest.Dial(t, addr), "get a", "1")
	}
}
