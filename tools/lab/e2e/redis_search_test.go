package e2e

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// keepSending repeats a command until stop is called, which returns how often the command has succeeded.
func (r patientRedis) keepSending(args ...any) (stop func() int) {
	var stopped atomic.Bool
	var sender sync.WaitGroup
	count := 0
	sender.Go(func() {
		for pace := time.Tick(10 * time.Millisecond); !stopped.Load(); <-pace {
			if err := r.client.Do(r.t.Context(), args...).Err(); err != nil {
				r.t.Errorf("%v: %v", args, err)
				return
			}
			count++
		}
	})
	stop = func() int {
		stopped.Store(true)
		sender.Wait()
		return count
	}
	r.t.Cleanup(func() { stop() })
	return stop
}

func TestEndToEndALongListIsSearchedAndEditedBesideItsWriters(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const n = 1_000_000
	r := startForLargeCommands(t)
	for from := 0; from < n; from += 10_000 {
		push := []any{"rpush", "jobs"}
		for i := range 10_000 {
			push = append(push, from+i)
		}
		r.do(push...)
	}
	stopPushes, stopCounting := r.keepSending("lpush", "jobs", "new"), r.keepSending("incr", "other")
	rank := int(r.do("lpos", "jobs", n-1).(int64))
	r.expect(1, "lrem", "jobs", 0, n-2)
	r.do("linsert", "jobs", "after", n-4, "inserted")
	pushed := stopPushes()
	r.expect(stopCounting(), "get", "other")
	r.expect([]any{n - 4, "inserted", n - 3, n - 1}, "lrange", "jobs", -4, -1)
	r.expect(n+pushed, "llen", "jobs")
	if rank < n-1 || rank >= n+pushed {
		t.Errorf("beside %d pushes, the last element has the rank %d", pushed, rank)
	}
}

func TestEndToEndPruningKeepsUpWithSteadyTrims(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const batch, keptBatches = 3000, 5
	r := startForLargeCommands(t)
	var full int64
	for round := range 12 * keptBatches {
		add := []any{"zadd", "window"}
		for i := round * batch; i < (round+1)*batch; i++ {
			add = append(add, i, fmt.Sprintf("%-40d", i))
		}
		r.expect(batch, add...)
		r.do("zremrangebyrank", "window", 0, -keptBatches*batch-1)
		if round == keptBatches-1 {
			full = r.do("memory", "usage", "window").(int64)
		}
	}
	// Without pruning, it would be over six times as much.
	if now := r.do("memory", "usage", "window").(int64); now > 3*full {
		t.Errorf("the set has grown from %d to %d bytes", full, now)
	}
}
