// This program tests Go libraries that are built on Redis. It acts as two instances of an application, each of which
// connects to one of the given ports.
//
//	go run . PORT PORT
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/alexedwards/scs/goredisstore"
	"github.com/go-redis/cache/v9"
	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

var (
	ctx  = context.Background()
	a, b = connect(os.Args[1]), connect(os.Args[2])
)

func connect(port string) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + port, ReadTimeout: time.Minute})
}

func main() {
	for _, check := range []func() string{lock, limiter, sessions, caching, pubsub, events, tracking} {
		fmt.Println(check())
	}
}

func lock() string {
	succeeds(a.Set(ctx, "go:guarded", 0, 0).Err())
	concurrently(10, func(c *redis.Client) {
		m := redsync.New(goredis.NewPool(c)).NewMutex("go:lock",
			redsync.WithExpiry(time.Hour), redsync.WithTries(5000), redsync.WithRetryDelay(10*time.Millisecond))
		succeeds(m.Lock())
		succeeds(c.Set(ctx, "go:guarded", must(c.Get(ctx, "go:guarded").Int())+1, 0).Err())
		equal(must(m.Extend()) && must(m.Unlock()), true)
	})
	equal(must(b.Get(ctx, "go:guarded").Int()), 10)
	return "lock"
}

func limiter() string {
	var allowed atomic.Int64
	concurrently(30, func(c *redis.Client) {
		allowed.Add(int64(must(redis_rate.NewLimiter(c).Allow(ctx, "user", redis_rate.PerHour(10))).Allowed))
	})
	equal(allowed.Load(), 10)
	return "limiter"
}

func sessions() string {
	first, second := goredisstore.New(a), goredisstore.New(b)
	succeeds(first.CommitCtx(ctx, "token", []byte("ada"), time.Now().Add(time.Hour)))
	equal(string(must(second.AllCtx(ctx))["token"]), "ada")
	succeeds(second.DeleteCtx(ctx, "token"))
	_, found, err := first.FindCtx(ctx, "token")
	equal(must(found, err), false)
	return "sessions"
}

func caching() string {
	for i, c := range []*redis.Client{a, b} {
		var page int
		item := &cache.Item{Key: "go:page", Value: &page, Do: func(*cache.Item) (any, error) { return i + 1, nil }}
		succeeds(cache.New(&cache.Options{Redis: c}).Once(item))
		equal(page, 1)
	}
	return "cache"
}

func pubsub() string {
	subscription := b.PSubscribe(ctx, "go:*")
	must(subscription.Receive(ctx))
	must(a.Publish(ctx, "go:news", "hello").Result())
	equal((<-subscription.Channel()).Payload, "hello")
	return "pubsub"
}

// events enables keyspace notifications on one router, and subscribes to them on the other.
func events() string {
	succeeds(a.ConfigSet(ctx, "notify-keyspace-events", "Ex").Err())
	subscription := b.Subscribe(ctx, "__keyevent@0__:expired")
	must(subscription.Receive(ctx))
	succeeds(a.Set(ctx, "go:expiring", 1, 50*time.Millisecond).Err())
	within, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for must(subscription.ReceiveMessage(within)).Payload != "go:expiring" {
	}
	return "events"
}

// The function "tracking" tests Redis's client-side caching with the library rueidis. A client caches keys that it
// reads through one router. It must then see writes that go through a second router.
func tracking() string {
	for i, options := range [][]string{nil, {"BCAST", "PREFIX", "rueidis:"}} {
		c := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"127.0.0.1:" + os.Args[2]}, ClientTrackingOptions: options}))
		defer c.Close()
		var keys []string
		for n := range 8 {
			keys = append(keys, fmt.Sprintf("rueidis:%d:%d", i, n))
		}
		// expectCached waits until all keys are served from the cache with this value.
		expectCached := func(want string) {
			for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
				hits := 0
				for _, message := range must(rueidis.MGetCache(c, ctx, time.Hour, keys)) {
					if got, _ := message.ToString(); got == want && message.IsCacheHit() {
						hits++
					}
				}
				if hits == len(keys) || time.Now().After(deadline) {
					equal(hits, len(keys))
					return
				}
			}
		}
		expectCached("")
		for round := 1; round <= 5; round++ {
			var writes sync.WaitGroup
			for _, key := range keys {
				writes.Go(func() {
					for range 5 { // the reads race with the writes
						succeeds(a.Incr(ctx, key).Err())
						succeeds(c.DoCache(ctx, c.B().Get().Key(key).Cache(), time.Hour).NonRedisError())
					}
				})
			}
			writes.Wait()
			expectCached(strconv.Itoa(5 * round))
		}
		succeeds(a.Del(ctx, keys...).Err())
		expectCached("")
	}
	return "tracking"
}

func concurrently(n int, f func(*redis.Client)) {
	var all sync.WaitGroup
	for range n / 2 {
		all.Go(func() { f(a) })
		all.Go(func() { f(b) })
	}
	all.Wait()
}

func succeeds(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	succeeds(err)
	return v
}

func equal[T comparable](got, want T) {
	if got != want {
		panic(fmt.Sprintf("safety violation: got %v, want %v", got, want))
	}
}
