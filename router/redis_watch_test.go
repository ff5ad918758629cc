package router_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestWatchesAndSubscribersGetEachWriteThatSharesACommit(t *testing.T) {
	slowtest.Skip(t)
	const clients, calls = 8, 25
	for name, test := range map[string]struct {
		commands string
		changes  int // of k, for each call
	}{
		"script":             {"eval return(redis.call('incr','k')) 1 k", 1},
		"script over shards": {"eval redis.call('incr','a')redis.call('incr','b')redis.call('incr','k') 3 a b k", 1},
		"mset":               {"mset a 1 b 1 k 1", 1},
		"multi":              {"multi; incr a; incr b; incr k; exec", 1},
		"collection":         {"eval redis.call('del','k')redis.call('rpush','k','x') 1 k", 2},
	} {
		t.Run(name, func(t *testing.T) {
			h := livetest.Open(t, 8, router.Config{RedisKeyspaceEvents: "KA"})
			h.Put(t, "k", "0")
			w := h.Watch(t, &kvpb.WatchRequest{Key: []byte("k")})
			subscriber := redistest.Dial(t, h.Router.RedisAddr())
			subscriber.Do("subscribe", "__keyspace@0__:k")
			var writers sync.WaitGroup
			for range clients {
				c := redistest.Dial(t, h.Router.RedisAddr())
				writers.Go(func() {
					for range calls {
						for command := range strings.SplitSeq(test.commands, "; ") {
							if got := c.Do(strings.Fields(command)...); got[0] == '-' {
								t.Errorf("%s: %q", command, got)
							}
						}
					}
				})
			}
			writers.Wait()
			redistest.Dial(t, h.Router.RedisAddr()).Do("expire", "k", "1000")

			w.Until(func() bool { return len(w.Changes) > 0 && w.Changes[len(w.Changes)-1].ExpiryMs != 0 })
			events := 0
			for !strings.Contains(subscriber.Answer(), "expire") {
				events++
			}
			if want := clients * calls * test.changes; len(w.Changes)-1 != want || events != want {
				t.Fatalf("%d changes and %d events, want %d", len(w.Changes)-1, events, want)
			}
			for i, change := range w.Changes[:clients*calls] {
				if strings.Contains(test.commands, "incr") && string(change.Value) != fmt.Sprint(i+1) {
					t.Fatalf("change %d has the value %q", i+1, change.Value)
				}
			}
		})
	}
}
