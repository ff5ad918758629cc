package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// A failover costs neither an event nor a cache. The loss of a majority ends both, and says so.
func TestEndToEndKeyspaceEventsAndTrackingThroughFailures(t *testing.T) {
	t.Parallel()
	const channel, keys, flush = "__keyevent@0__:set", 16, ">2\r\n$10\r\ninvalidate\r\n_\r\n"
	c := startCluster(t, 3, 4)
	second := c.startSecondRedisRouter()
	writer, listener, cache := redistest.Dial(t, c.router.redis), redistest.Dial(t, second.redis), redistest.Dial(t, second.redis)
	if got := writer.Do("config", "set", "notify-keyspace-events", "E$"); got != "+OK\r\n" {
		t.Fatal(got)
	}
	listener.Do("subscribe", channel)
	cache.Do("hello", "3")
	cache.Do("client", "tracking", "on")

	// expectKeys reads one push for each key.
	expectKeys := func(from *redistest.Conn) {
		t.Helper()
		seen := map[string]bool{}
		for range keys {
			words := strings.Fields(from.Answer())
			key := words[len(words)-1]
			if seen[key] || !strings.HasPrefix(key, "key") {
				t.Fatalf("safety violation: got %q after %v", words, seen)
			}
			seen[key] = true
		}
	}
	readDisturbAndWrite := func(disturb func()) {
		t.Helper()
		for i := range keys {
			cache.Do("get", fmt.Sprint("key", i))
		}
		disturb()
		for i := range keys {
			if got := writer.Do("set", fmt.Sprint("key", i), "v"); got != "+OK\r\n" {
				t.Fatal(got)
			}
		}
		expectKeys(listener)
		expectKeys(cache)
	}
	readDisturbAndWrite(func() {})
	victim := c.stores[c.leadsMost().ID-1]
	readDisturbAndWrite(victim.kill)

	other := c.stores[0]
	if other == victim {
		other = c.stores[1]
	}
	other.kill()
	if got := cache.Answer(); got != flush {
		t.Fatalf("safety violation: got %q, want a flush", got)
	}
	if got, err := listener.Read(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("safety violation: the subscriber stays connected: %q, %v", got, err)
	}

	victim.start()
	other.start()
	c.awaitHealthy()
	listener = redistest.Dial(t, second.redis)
	eventually(t, time.Minute, "a new subscription", func() error {
		if got := listener.Do("subscribe", channel); got[0] == '-' {
			return errors.New(got)
		}
		return nil
	})
	for got := cache.Do("ping"); got != "+PONG\r\n"; got = cache.Answer() { // the feed's start flushes again
	}
	readDisturbAndWrite(func() {})
}
