package resp_test

import (
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/collection"
)

// oneTicket gives a server so little memory that two writes of longValue cannot both have a ticket.
func oneTicket(c *resp.Config) {
	resptest.InShop(c)
	c.MaxHeldBytes = 24 << 20
}

func longValue() string { return strings.Repeat("0123456789", 500_000) }

// C44.
func TestCommandsWithLongStringsWaitForMemoryInsteadOfFailing(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), oneTicket)
	value := longValue()
	var clients sync.WaitGroup
	for _, key := range strings.Fields("a b c d e f g h") {
		c := redistest.Dial(t, addr)
		clients.Go(func() {
			for _, step := range [][]string{{"+OK", "set", key, value}, {value, "get", key}, {value, "getdel", key}} {
				if got := c.Do(step[1:]...); !strings.Contains(got, step[0]) {
					t.Errorf("%s: %.200q", step[1], got)
				}
			}
		})
	}
	clients.Wait()
	waittest.Until(t, "all memory is released", func() bool { return resptest.Metric(s, "held_bytes") == 0 })
}

// Each client keeps making progress, so only the rule of the tickets can end it.
func TestASlowClientLosesItsTicketToOneThatWaits(t *testing.T) {
	value := longValue()
	set := redistest.Encode("set", "slow", value)
	for name, slow := range map[string]struct{ first, step, last, want string }{
		"sending":  {set[:100], "", "", "too slow"},
		"in MULTI": {redistest.Encode("multi") + set, redistest.Encode("ping"), redistest.Encode("exec"), "EXECABORT"},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				_, addr := resptest.Serve(t, resptest.NewStore(), oneTicket)
				c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
				c.Send(slow.first)
				time.Sleep(time.Second) // in virtual time, so the slow client has its ticket by then
				resptest.Exchange(t, other, "set small 1; get small", "+OK 1")
				done := make(chan string)
				go func() { done <- other.Do("set", "k", value) }()
				rest := set[min(len(slow.first), len(set)):]
				for range 8 {
					time.Sleep(5 * time.Second) // the pace of the slow client
					n := min(len(rest), 128<<10)
					c.Send(rest[:n] + slow.step)
					rest = rest[n:]
				}
				if got := <-done; got != "+OK\r\n" {
					t.Errorf("the client that has waited gets %q", got)
				}
				c.Send(rest + slow.last)
				for !strings.Contains(c.Answer(), slow.want) {
				}
				resptest.Exchange(t, other, "exists slow", ":0")
			})
		})
	}
}

func TestAClientThatStallsDoesNotKeepItsTicket(t *testing.T) {
	value := longValue()
	set := redistest.Encode("set", "k", value)
	for name, last := range map[string]string{
		"within its string": set[:len(set)/2],
		"in MULTI":          redistest.Encode("multi") + set,
		"in BLPOP":          set + redistest.Encode("blpop", "jobs", "0"),
		"before its reply":  redistest.Encode("getex", "k", "persist"),
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				s, addr := resptest.Serve(t, resptest.NewStore(), oneTicket)
				stalled, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
				other.Do("set", "k", value)
				stalled.Send(last)
				time.Sleep(10 * time.Second) // in virtual time
				if got := other.Do("set", "other", value); got != "+OK\r\n" {
					t.Errorf("the client that has waited gets %q", got)
				}
				waittest.Until(t, "the string's memory is released", func() bool { return resptest.Metric(s, "held_bytes") < 1<<20 })
			})
		})
	}
}

// The end of each string arrives together with the start of the next one.
func TestEachLongStringOfAPipelineHasItsOwnTicket(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, addr := resptest.Serve(t, resptest.NewStore(), oneTicket)
		c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
		set := redistest.Encode("set", "k", longValue())
		c.Send(set[:100])
		done := make(chan string, 1)
		for n := range 5 {
			time.Sleep(10 * time.Second) // the pace of the client, in virtual time
			if n == 0 {
				go func() { done <- other.Do("set", "other", longValue()) }()
			}
			c.Send(set[100 : len(set)-10])
			c.Send(set[len(set)-10:] + set[:100])
			if got := c.Answer(); got != "+OK\r\n" {
				t.Errorf("string %d: %q", n, got)
			}
		}
		if got := <-done; got != "+OK\r\n" {
			t.Errorf("the client that has waited gets %q", got)
		}
	})
}

func TestASlowReaderOfALongReplyLosesItsTicket(t *testing.T) {
	value := longValue()
	for name, command := range map[string][]string{"GETEX": {"getex", "k", "persist"}, "a job": {"set", "k", value, "get"}} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) {
					resptest.InShop(c)
					c.MaxHeldBytes, c.WriteTimeout = 32<<20, time.Hour
				})
				nc, err := nettest.Dial(t.Context(), addr)
				if err != nil {
					t.Fatal(err)
				}
				other := redistest.Dial(t, addr)
				other.Do("set", "k", value)
				redistest.Over(t, nc).Send(redistest.Encode(command...))
				time.Sleep(20 * time.Second) // in virtual time
				done := make(chan string, 1)
				go func() { done <- other.Do("set", "other", value) }()
				for buf := make([]byte, 128<<10); len(done) == 0; time.Sleep(5 * time.Second) {
					_, _ = io.ReadFull(nc, buf) // it fails once the client is disconnected
				}
				if got := <-done; got != "+OK\r\n" {
					t.Errorf("the client that has waited gets %q", got)
				}
			})
		})
	}
}

// A second copy would be outside the budget.
func TestMGETReadsALongStringOnceThatItNamesTwice(t *testing.T) {
	var reads atomic.Int64
	store := resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if collection.CodeOf(r.GetGet().GetOp()) == collection.LongRead {
			reads.Add(1)
		}
		return nil
	})
	c := resptest.Dial(t, store, func(c *resp.Config) {
		c.Guard, c.Pipelines, c.MultiKey = resptest.GuardWithNamespaces(), resp.PipelinesConcurrent, resp.MultiKeyPerKey
	})
	value := longValue()
	c.Do("set", "k", value)
	if got := c.Do("mget", "k", "k", "k"); strings.Count(got, value) != 3 || reads.Load() != 1 {
		t.Errorf("%d reads have given %d bytes: %.100q", reads.Load(), len(got), got)
	}
}

func TestAJobCountsTheLongStringsThatItReads(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), oneTicket)
	c, keys := redistest.Dial(t, addr), strings.Fields("a b c d e f")
	for _, key := range keys {
		c.Do("set", key, longValue())
	}
	for _, commands := range []string{
		"eval " + strings.Repeat("redis.call('get',table.remove(ARGV));", 6) + "return(1) 0 a b c d e f",
		"multi; get a; get b; get c; get d; get e; get f; exec", "multi" + strings.Repeat("; get a", 6) + "; exec",
		"multi" + strings.Repeat("; dump a", 6) + "; exec", "multi; copy a g; copy b h; copy c i; copy d j; copy e k; copy f l; exec", "mget a b c d e f",
	} {
		if got := resptest.Run(c, commands); len(got) > 1000 || !strings.Contains(got, "memory") {
			t.Errorf("%s: %.200q", commands, got)
		}
		waittest.Until(t, "all memory is released", func() bool { return resptest.Metric(s, "held_bytes") == 0 })
	}
}
