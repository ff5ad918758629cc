package e2e

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// Scripts and watched transactions increment one key through two routers, while the placement
// driver is down and a store dies. Only one router was given the script.
func TestEndToEndScriptsOnOneKeyLoseNoUpdate(t *testing.T) {
	t.Parallel()
	const callers, calls = 64, 20
	c := startCluster(t, 3, 2)
	var clients []*redis.Client
	for _, router := range []*process{c.router, c.secondRouter()} {
		client := redis.NewClient(&redis.Options{Addr: router.redis, PoolSize: callers, MaxRetries: -1, ReadTimeout: time.Minute})
		defer client.Close()
		clients = append(clients, client)
	}
	ctx := t.Context()
	if err := clients[0].Set(ctx, "n", 0, 0).Err(); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "the routers to know each other", func() error {
		return clients[1].EvalSha(ctx, clients[0].ScriptLoad(ctx, "return 1").Val(), nil).Err()
	})
	c.pd.kill()
	sha := clients[0].ScriptLoad(ctx, "local n = redis.call('get', KEYS[1]) + 1; redis.call('set', KEYS[1], n); return n").Val()
	eventually(t, time.Minute, "both routers to know the script", func() error {
		return errors.Join(clients[0].EvalSha(ctx, sha, []string{"n"}).Err(), clients[1].EvalSha(ctx, sha, []string{"n"}).Err())
	})
	clients[0].Set(ctx, "n", 0, 0)

	var seen sync.Map
	var acknowledged, unknown atomic.Int64
	var all sync.WaitGroup
	for i := range callers {
		increment := func() (int64, error) { return clients[i%2].EvalSha(ctx, sha, []string{"n"}).Int64() }
		if i < 2 {
			increment = func() (int64, error) { return incrementWatched(ctx, clients[i], "n") }
		}
		all.Go(func() {
			for range calls {
				switch n, err := increment(); {
				case err == nil:
					if _, twice := seen.LoadOrStore(n, true); twice {
						t.Errorf("safety violation: two increments returned %d", n)
					}
					if acknowledged.Add(1) == callers*calls/3 {
						c.stores[0].kill()
					}
				case redis.HasErrorPrefix(err, "UNKNOWN"):
					unknown.Add(1)
				}
			}
		})
	}
	all.Wait()
	n, err := clients[1].Get(ctx, "n").Int64()
	if err != nil || acknowledged.Load() < callers*calls*3/4 {
		t.Fatalf("%d of %d calls succeeded; the last read: %v", acknowledged.Load(), callers*calls, err)
	}
	if n < acknowledged.Load() || n > acknowledged.Load()+unknown.Load() {
		t.Errorf("safety violation: %d after %d acknowledged and %d unknown increments", n, acknowledged.Load(), unknown.Load())
	}
}

func incrementWatched(ctx context.Context, client *redis.Client, key string) (n int64, err error) {
	err = client.Watch(ctx, func(tx *redis.Tx) (err error) {
		if n, err = tx.Get(ctx, key).Int64(); err == nil {
			_, err = tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, key, n+1, 0).Err() })
		}
		return err
	}, key)
	return n + 1, err
}
