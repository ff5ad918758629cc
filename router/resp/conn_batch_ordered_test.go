package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/redistest"
	"github.com/miruvor/miruvor/router/resp"
)

func TestAnOrderedPipelinePublishesBeforeItsNextWrite(t *testing.T) {
	m := newFakeStore()
	_, addr := serve(t, m, func(c *resp.Config) { c.Pipelines = resp.PipelinesOrdered })
	c, subscriber := redistest.Dial(t, addr), redistest.Dial(t, addr)
	subscriber.Do("subscribe", "news")
	g := closeGate(m, "a")
	defer g.open("a")
	c.Send(pipeline("publish news first", "set a 1"))
	g.await(t, "a")
	if got := subscriber.Answer(); !strings.Contains(got, "first") {
		t.Errorf("the subscriber gets %q", got)
	}
}

// While the first command waits, a second client must see nothing of the command behind it.
func TestAnOrderedPipelineLetsNoCommandPass(t *testing.T) {
	for _, later := range [][]string{
		{"set b 2"}, {"mset b 2 c 3"}, {"multi", "set b 2", "exec"},
	} {
		t.Run(fmt.Sprint(later), func(t *testing.T) {
			m := newFakeStore()
			_, addr := serve(t, m, func(c *resp.Config) { c.Pipelines = resp.PipelinesOrdered })
			c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
			g := closeGate(m, "a")
			c.Send(pipeline(append([]string{"set a 1"}, later...)...))
			g.await(t, "a")
			for range 20 {
				other.Send(pipeline("get b"))
				if got := other.Answer(); got != "$-1\r\n" {
					t.Fatalf("b is %q before a is written", got)
				}
			}
			g.open("a")
			for range 1 + len(later) {
				c.Answer()
			}
			other.Send(pipeline("get b"))
			if got := other.Answer(); got != "$1\r\n2\r\n" {
				t.Errorf("b is %q in the end", got)
			}
		})
	}
}
