package e2e

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestEndToEndACacheWithUnevenKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("writes over 100 MB")
	}
	c := console{startCluster(t, 3, 16), t.TempDir()}
	// Keep the leaders in place. A new leader does not know which keys were read lately, and may evict a hot key.
	c.run("scheduler pause leaders", "scheduler pause hot", "scheduler pause locality")
	for name, scene := range map[string]struct {
		layout string
		quota  int
		check  func(l *cacheLoad, quota int)
	}{
		"hot-hash": {" --spread", 8 << 20, (*cacheLoad).expectHotHashStays},
		"hot-tag":  {" --spread", 4 << 20, (*cacheLoad).expectHotTagStays},
		"mixed":    {" --spread", 16 << 20, (*cacheLoad).expectNearlyFullWithMixedSizes},
		"pipeline": {"", 4 << 20, (*cacheLoad).expectPipelineWithinQuota},
	} {
		c.run("namespace create "+name+scene.layout, fmt.Sprintf("quota set --namespace %s --evict allkeys-lru --storage %d", name, scene.quota),
			"user add "+name+" --role readwrite --no-password --namespace "+name)
		token := c.save(name, "token create "+name+" app")
		t.Run(name, func(t *testing.T) { scene.check(newCacheLoad(t, 0, token, c.router.redis), scene.quota) })
	}
}

// writePages writes new keys, which are never read.
func (l *cacheLoad) writePages(count, bytes int) {
	l.t.Helper()
	sets := l.servers[0].Pipeline()
	for range count {
		sets.Set(l.t.Context(), fmt.Sprint("page:", l.written.Add(1)), strings.Repeat("v", bytes), 0)
	}
	if _, err := sets.Exec(l.t.Context()); err != nil {
		l.t.Fatal(err)
	}
}

func (l *cacheLoad) expectHotHashStays(quota int) {
	write := []any{"hset", "hot"}
	for field := range 100 {
		write = append(write, field, strings.Repeat("v", 10_000))
	}
	l.expectHotKeysStay(quota, write, []string{"hot"})
}

func (l *cacheLoad) expectHotTagStays(quota int) {
	write, keys := []any{"mset"}, make([]string, 500)
	for i := range keys {
		keys[i] = fmt.Sprint("{hot}", i)
		write = append(write, keys[i], strings.Repeat("v", 2000))
	}
	l.expectHotKeysStay(quota, write, keys)
}

// expectHotKeysStay uses some keys while pages of five times the quota pass through the cache.
func (l *cacheLoad) expectHotKeysStay(quota int, write []any, keys []string) {
	const reads, pages = 100, 10
	l.must(write...)
	misses := 0
	for range reads {
		l.writePages(pages, 5*quota/reads/pages)
		found, err := l.servers[0].Exists(l.t.Context(), keys...).Result()
		if err != nil {
			l.t.Fatal(err)
		}
		if found < int64(len(keys)) {
			misses++
			l.must(write...)
		}
	}
	if misses > 0 {
		l.t.Errorf("hot keys were missing at %d of %d reads", misses, reads)
	}
}

func (l *cacheLoad) expectNearlyFullWithMixedSizes(quota int) {
	const large = 500_000
	least, random := quota, rand.New(rand.NewPCG(1, 2))
	for written := 0; written < 3*quota; written += large {
		l.writePages(random.IntN(20), 200)
		l.writePages(1, large)
		if written > quota {
			least = min(least, l.info("memory", "used_memory"))
		}
	}
	l.t.Logf("at least %d %% of the quota", 100*least/quota)
	if least < quota*85/100 {
		l.t.Error("the cache has evicted too much")
	}
}

func (l *cacheLoad) expectPipelineWithinQuota(quota int) {
	const bitmapBytes = 50_000
	ctx, ended := l.t.Context(), make(chan error, 1)
	go func() {
		_, err := l.servers[0].Pipelined(ctx, func(p redis.Pipeliner) error {
			for i := range 300 {
				p.SetBit(ctx, fmt.Sprint("page:", i), 8*bitmapBytes, 1)
			}
			return nil
		})
		ended <- err
	}()
	for largest := 0; ; {
		select {
		case err := <-ended:
			largest = max(largest, l.info("memory", "used_memory"))
			l.t.Logf("at most %d %% of the quota", 100*largest/quota)
			if err != nil || largest > quota+quota/10+bitmapBytes {
				l.t.Errorf("the cache has had %d bytes: %v", largest, err)
			}
			return
		case <-time.After(time.Millisecond):
			largest = max(largest, l.info("memory", "used_memory"))
		}
	}
}
