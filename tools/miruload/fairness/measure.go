package fairness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	longList  = "heavy/long"
	largeList = "heavy/large"

	smallPerSecond = 100
	// refusalPause is how long a client in a loop waits after an error.
	refusalPause = 100 * time.Millisecond
)

// command returns the words of a call.
type command func() []any

func key(prefix string) string { return fmt.Sprint(prefix, rand.N(1000)) }

var smallCommands = []struct {
	name string
	command
}{
	{"GET", func() []any { return []any{"GET", key("light/s")} }},
	{"SET", func() []any { return []any{"SET", key("light/s"), "v"} }},
	{"HSET", func() []any { return []any{"HSET", key("light/h"), "f", "v"} }},
	{"MSET", func() []any { return []any{"MSET", key("light/m"), "v", key("light/m"), "v"} }},
	{"EVAL", func() []any { return []any{"EVAL", "return redis.call('INCR', KEYS[1])", 1, key("light/n")} }},
}

// heavyUser sends a command at a fixed rate, or from clients that each wait for their reply.
type heavyUser struct {
	name, user string
	command
	perSecond, clients int
}

func heavyUsers(clients int) []heavyUser {
	search := func() []any { return []any{"LREM", longList, 0, "absent"} }
	read := func() []any { return []any{"LRANGE", largeList, 0, -1} }
	spin := func() []any { return []any{"EVAL", "while true do end", 1, key("heavy/k")} }
	return []heavyUser{
		{name: "none", user: unlimited},
		{name: "LREM, 10 a second, quota", user: limitedSearcher, command: search, perSecond: 10},
		{name: "LREM, 10 a second", user: unlimited, command: search, perSecond: 10},
		{name: fmt.Sprintf("LREM, %d clients", clients), user: unlimited, command: search, clients: clients},
		{name: fmt.Sprintf("LRANGE, %d clients", clients), user: unlimited, command: read, clients: clients},
		{name: "endless scripts, 8 a second, quota", user: limitedScripter, command: spin, perSecond: 8},
		{name: "endless scripts, 8 a second", user: unlimited, command: spin, perSecond: 8},
	}
}

// measure returns when all calls have ended. small is in the order of smallCommands.
func measure(ctx context.Context, addr string, h heavyUser, duration time.Duration) (heavy *tally, small []*tally) {
	heavyClient, lightClient := connect(ctx, addr, h.user), connect(ctx, addr, light)
	defer heavyClient.Close()
	defer lightClient.Close()
	var calls sync.WaitGroup
	end := time.Now().Add(duration)
	heavy = &tally{client: heavyClient, command: h.command}
	if h.perSecond > 0 {
		calls.Go(func() { heavy.atRate(ctx, h.perSecond, end) })
	}
	for range h.clients {
		calls.Go(func() { heavy.inLoop(ctx, end) })
	}
	for _, c := range smallCommands {
		t := &tally{client: lightClient, command: c.command}
		small = append(small, t)
		calls.Go(func() { t.atRate(ctx, smallPerSecond, end) })
	}
	calls.Wait()
	return heavy, small
}

// tally sends one command, and counts the results.
type tally struct {
	client *redis.Client
	command

	mu      sync.Mutex
	micros  []int64 // of each call
	failed  int
	lastErr error
}

// atRate makes at least one call. It counts time from when a call was due, so a stall hides nothing.
func (t *tally) atRate(ctx context.Context, perSecond int, end time.Time) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for due := time.Now(); ; {
		at := due
		calls.Go(func() { t.call(ctx, at) })
		due = due.Add(time.Second / time.Duration(perSecond))
		if due.After(end) || !sleep(ctx, time.Until(due)) {
			return
		}
	}
}

func (t *tally) inLoop(ctx context.Context, end time.Time) {
	for time.Now().Before(end) {
		if !t.call(ctx, time.Now()) && !sleep(ctx, refusalPause) {
			return
		}
	}
}

func (t *tally) call(ctx context.Context, due time.Time) (served bool) {
	err := t.client.Do(ctx, t.command()...).Err()
	took := time.Since(due)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.micros = append(t.micros, took.Microseconds())
	if err == nil || errors.Is(err, redis.Nil) {
		return true
	}
	t.failed++
	t.lastErr = err
	return false
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
