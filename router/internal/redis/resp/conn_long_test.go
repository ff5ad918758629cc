package resp_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// oneTurn gives a server so little memory that two writes of longValue cannot both have a turn.
func oneTurn(c *resp.Config) {
	resptest.InShop(c)
	c.MaxHeldBytes = 24 << 20
}

func longValue() string { return strings.Repeat("0123456789", 500_000) }

// C44.
func TestCommandsWithLongStringsWaitForMemoryInsteadOfFailing(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), oneTurn)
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

// Each client keeps making progress, so only the rule of the turns can end it.
func TestASlowClientLosesItsTurnToOneThatWaits(t *testing.T) {
	value := longValue()
	set := redistest.Encode("set", "slow", value)
	for name, slow := range map[string]struct{ first, step, last, want string }{
		"sending":  {set[:100], "", "", "too slow"},
		"in MULTI": {redistest.Encode("multi") + set, redistest.Encode("ping"), redistest.Encode("exec"), "EXECABORT"},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				_, addr := resptest.Serve(t, resptest.NewStore(), oneTurn)
				c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
				c.Send(slow.first)
				time.Sleep(time.Second) // in virtual time, so the slow client has its turn by then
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
