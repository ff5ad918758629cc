package e2e

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// orderLayouts returns a client of each of two routers, for the root and for a new spread namespace.
func orderLayouts(t *testing.T, c console) map[string][]*redis.Client {
	token := c.save("token", "namespace create wiki --spread --with-user")
	layouts := map[string][]*redis.Client{}
	for _, router := range []*process{c.router, c.secondRouter()} {
		for name, password := range map[string]string{"root": "", "spread": token} {
			client := redis.NewClient(&redis.Options{Addr: router.redis, Password: password, MaxRetries: -1, ReadTimeout: time.Minute})
			t.Cleanup(func() { client.Close() })
			eventually(t, time.Minute, "the router to know the token", func() error { return client.Set(t.Context(), "ready", 1, 0).Err() })
			layouts[name] = append(layouts[name], client)
		}
	}
	return layouts
}

func TestEndToEndPipelinesTakeEffectInOrder(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 3, 8), t.TempDir()}
	layouts := orderLayouts(t, c)
	for name, clients := range layouts {
		t.Run(name+", a write and a read", func(t *testing.T) { expectOneToSeeTheOther(t, clients) })
		t.Run(name+", hot keys", func(t *testing.T) { expectCountersInOrder(t, clients) })
	}
	for _, mode := range []string{"concurrent", "ordered"} {
		c.run("namespace set wiki --pipelines " + mode)
		c.expect("namespace show wiki", 0, "pipelines   "+mode)
		eventually(t, time.Minute, "the connection to follow", func() error {
			if info := layouts["spread"][0].Info(t.Context(), "miruvor").Val(); !strings.Contains(info, "pipelines:"+mode) {
				return errors.New(info)
			}
			return nil
		})
	}
}

// Each client writes its own keys and then reads the other's. In any single order, one of them comes second.
func expectOneToSeeTheOther(t *testing.T, clients []*redis.Client) {
	for round := range 100 {
		var seen [2]int64
		var both sync.WaitGroup
		for me, client := range clients {
			both.Go(func() {
				p := client.Pipeline()
				for i := range 1 + round%8 {
					p.Set(t.Context(), fmt.Sprint(round, me, i), 1, 0)
				}
				other := p.Exists(t.Context(), fmt.Sprint(round, 1-me, 0))
				if _, err := p.Exec(t.Context()); err != nil {
					t.Error(err)
				}
				seen[me] = other.Val()
			})
		}
		both.Wait()
		if seen[0]+seen[1] == 0 {
			t.Fatalf("safety violation: in round %d, neither client has seen the other's write", round)
		}
	}
}

// Writers increment the counters from the last to the first, so no counter is ever ahead of the next one. Readers read
// them from the first to the last.
func expectCountersInOrder(t *testing.T, clients []*redis.Client) {
	const counters, writers, rounds = 12, 8, 15
	ctx := t.Context()
	increment := func(p redis.Pipeliner) error {
		for i := range counters {
			p.Incr(ctx, fmt.Sprint("counter", counters-1-i))
		}
		return nil
	}
	if _, err := clients[0].Pipelined(ctx, increment); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for i := range writers {
		all.Go(func() {
			for range rounds {
				if _, err := clients[i%2].Pipelined(ctx, increment); err != nil {
					t.Error(err)
				}
				p, reads := clients[i%2].Pipeline(), make([]*redis.StringCmd, counters)
				for n := range reads {
					reads[n] = p.Get(ctx, fmt.Sprint("counter", n))
				}
				if _, err := p.Exec(ctx); err != nil {
					t.Error(err)
				}
				before := 0
				for _, read := range reads {
					count, _ := read.Int()
					if count < before {
						t.Errorf("safety violation: a later read shows an older state: %v", reads)
						return
					}
					before = count
				}
			}
		})
	}
	all.Wait()
	if got, _ := clients[1].Get(ctx, "counter0").Int(); !t.Failed() && got != 1+writers*rounds {
		t.Errorf("safety violation: %d increments have counted %d", 1+writers*rounds, got)
	}
}
