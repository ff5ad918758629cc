package eval_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestALoopOverArgumentsLooksThemUpTogether(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var fetches atomic.Int64
		c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if r.GetFetchNodes() != nil {
				fetches.Add(1)
			}
			return nil
		}), nil)
		fill := []string{"hset", "h"}
		loop := []string{"eval", "for _, field in ipairs(ARGV) do assert(redis.call('hget', 'h', field)) end return 1", "1", "h"}
		for i := range 4000 {
			fill = append(fill, fmt.Sprint("field", i), strings.Repeat("v", 200))
			if i < 500 {
				loop = append(loop, fmt.Sprint("field", i))
			}
		}
		c.Do(fill...)
		fetches.Store(0)
		if got := c.Do(loop...); got != ":1\r\n" || fetches.Load() == 0 || fetches.Load() > 15 {
			t.Errorf("500 calls gave %q, and took %d fetches", got, fetches.Load())
		}
	})
}

const largeStringBytes = 1 << 20

// copiesDuring returns the memory that f allocates, in multiples of largeStringBytes.
func copiesDuring(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return (after.TotalAlloc - before.TotalAlloc) / largeStringBytes
}

func TestALoopDoesNotCopyALargeStringForEachCommand(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const loop = `for i = 0, 299 do
		redis.call('setbit', 'k', i, 1)
		assert(redis.call('getbit', 'k', i) == 1 and redis.call('bitpos', 'k', 0) == i + 1)
		redis.call('setrange', 'k', 1000 + i, 'x')
		assert(redis.call('getrange', 'k', 1000 + i, 1000 + i) == 'x' and redis.call('bitcount', 'k', 0, 99) == i + 1)
		assert(redis.call('append', 'k', 'y') == redis.call('strlen', 'k'))
		redis.call('bitfield', 'k', 'incrby', 'u16', 80003, 1)
		assert(redis.call('bitfield_ro', 'k', 'get', 'u16', 80003)[1] == i + 1)
	end return 1`
		m := resptest.NewStore()
		m.Data.Put("k", strings.Repeat("\x00", largeStringBytes))
		c := resptest.Dial(t, m, nil)
		var reply string
		if copies := copiesDuring(func() { reply = c.Do("eval", loop, "1", "k") }); reply != ":1\r\n" || copies > 100 {
			t.Errorf("%q after %d copies", reply, copies)
		}
	})
}

// Only high offsets show the router that the string is large. With low ones, the store refuses the first attempt.
func TestManyEditsOfALargeStringSucceedInAPipelineOrTransaction(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, scene := range []struct {
			pipelines, begin, end string
			offset                int
		}{
			{resp.PipelinesConcurrent, "ping", "ping", 8_000_000},
			{resp.PipelinesOrdered, "ping", "ping", 8_000_000},
			{resp.PipelinesConcurrent, "multi", "exec", 8_000_000},
			{resp.PipelinesConcurrent, "ping", "ping", 0},
			{resp.PipelinesConcurrent, "multi", "exec", 0},
		} {
			m := resptest.NewStore()
			m.Data.Put("k", strings.Repeat("\x00", largeStringBytes))
			c := resptest.Dial(t, m, func(c *resp.Config) { c.Pipelines = scene.pipelines })
			commands := []string{scene.begin}
			for i := range 250 {
				commands = append(commands, fmt.Sprintf("setbit k %d 1", scene.offset+i))
			}
			commands = append(commands, scene.end)
			var replies strings.Builder
			copies := copiesDuring(func() {
				c.Send(resptest.Pipeline(commands...))
				for range commands {
					replies.WriteString(c.Answer())
				}
			})
			if set := strings.Count(replies.String(), ":0\r\n"); set != 250 || (scene.offset > 0 && copies > 200) {
				t.Errorf("%v: %d bits were set with %d copies", scene, set, copies)
			}
			resptest.Exchange(t, c, "bitcount k", ":250")
		}
	})
}

func TestATransactionReadsManyBitsOfALargeStringBetweenItsEdits(t *testing.T) {
	m := resptest.NewStore()
	m.Data.Put("k", strings.Repeat("\x00", largeStringBytes))
	got := resptest.Run(resptest.Dial(t, m, nil), "multi; "+strings.Repeat("setbit k 7 1; getbit k 7; setbit k 7 0; getbit k 7; ", 40)+"exec")
	if want := "*160\r\n" + strings.Repeat(":0\r\n:1\r\n:1\r\n:0\r\n", 40); got != want {
		t.Errorf("%.200q", got)
	}
}
