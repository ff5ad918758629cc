package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/tools/internal/workload"
)

const (
	cacheValueBytes = 1000
	cacheClients    = 8
	cachePipeline   = 16
	// lastingKeys have no TTL, and are the oldest of each namespace.
	lastingKeys = 20
)

// cacheLoad reads keys of five times a quota, and writes those that it misses.
type cacheLoad struct {
	t       *testing.T
	servers []*redis.Client // the clients take turns
	keys    int
	// leastTime slows a run down.
	leastTime time.Duration
	// written counts the SETs of all clients.
	written atomic.Int64
}

func newCacheLoad(t *testing.T, keys int, password string, addrs ...string) *cacheLoad {
	l := &cacheLoad{t: t, keys: keys}
	for _, addr := range addrs {
		r := redis.NewClient(&redis.Options{Addr: addr, Password: password, MaxRetries: -1, ReadTimeout: time.Minute})
		t.Cleanup(func() { r.Close() })
		l.servers = append(l.servers, r)
	}
	return l
}

// run first writes every key, and then returns the hit rate of zipfian reads after a warm-up.
func (l *cacheLoad) run(ctx context.Context) (hitRate float64, err error) {
	var hits, reads atomic.Int64
	began := time.Now()
	clients, ctx := errgroup.WithContext(ctx)
	for client := range cacheClients {
		clients.Go(func() error {
			r, rounds := l.servers[client%len(l.servers)], l.keys/cacheClients/cachePipeline
			random := rand.New(rand.NewPCG(1, uint64(client)))
			zipfian, err := workload.NewDistribution("zipfian", uint64(l.keys))
			for round := 0; round < 3*rounds && err == nil; round++ {
				<-time.After(time.Until(began.Add(l.leastTime * time.Duration(round) / time.Duration(3*rounds))))
				keys := make([]string, cachePipeline)
				for i := range keys {
					number := zipfian.Next(random, uint64(l.keys))
					if round < rounds {
						number = uint64((round*cachePipeline+i)*cacheClients + client)
					}
					keys[i] = fmt.Sprintf("page:%08d", number) // the popular keys are neighbours
				}
				var found int
				found, err = l.readThrough(ctx, r, keys)
				if round >= 2*rounds {
					hits.Add(int64(found))
					reads.Add(cachePipeline)
				}
			}
			return err
		})
	}
	err = clients.Wait()
	return float64(hits.Load()) / float64(reads.Load()), err
}

func (l *cacheLoad) readThrough(ctx context.Context, r *redis.Client, keys []string) (hits int, err error) {
	gets, sets := r.Pipeline(), r.Pipeline()
	for _, key := range keys {
		gets.Get(ctx, key)
	}
	replies, _ := gets.Exec(ctx) // each reply has its error
	for i, reply := range replies {
		switch {
		case reply.Err() == nil:
			hits++
		case errors.Is(reply.Err(), redis.Nil):
			sets.Set(ctx, keys[i], strings.Repeat("v", cacheValueBytes), time.Hour)
		default:
			return hits, reply.Err()
		}
	}
	l.written.Add(int64(sets.Len()))
	_, err = sets.Exec(ctx)
	return hits, err
}

// runWithin is run, and fails if the namespace is ever seen more than a tenth above its quota.
func (l *cacheLoad) runWithin(quota int, midway func()) (hitRate float64) {
	l.t.Helper()
	ended := make(chan error, 1)
	go func() {
		var err error
		hitRate, err = l.run(l.t.Context())
		ended <- err
	}()
	for largest := 0; ; {
		select {
		case err := <-ended:
			l.t.Logf("hit rate %.1f %% with %d keys; at most %.1f %% of the quota", 100*hitRate, l.size(), 100*float64(largest)/float64(quota))
			if err != nil || largest > quota+quota/10 || largest < quota-quota/10 {
				l.t.Fatalf("at most %d of %d bytes: %v", largest, quota, err)
			}
			return hitRate
		case <-time.After(5 * time.Millisecond):
			largest = max(largest, l.info("memory", "used_memory"))
		}
		if midway != nil && l.written.Load() > int64(l.keys/2) {
			midway()
			midway = nil
		}
	}
}

func (l *cacheLoad) size() int { return int(l.servers[0].DBSize(l.t.Context()).Val()) }

func (l *cacheLoad) info(section, field string) int {
	l.t.Helper()
	text, err := l.servers[0].Info(l.t.Context(), section).Result()
	found := regexp.MustCompile(`\n` + field + `:(\d+)\r`).FindStringSubmatch(text)
	if found == nil {
		l.t.Fatalf("INFO lacks %s: %s %v", field, text, err)
	}
	n, _ := strconv.Atoi(found[1])
	return n
}

func (l *cacheLoad) must(args ...any) {
	l.t.Helper()
	if err := l.servers[0].Do(l.t.Context(), args...).Err(); err != nil {
		l.t.Fatalf("%.40v: %v", args, err)
	}
}

// hitRateOfRedis gives the redis-server on the PATH the memory in which it holds so many keys. Its LRU clock counts
// seconds, so a fast run would evict at random. The last one is therefore paced to take 20 s.
func hitRateOfRedis(t *testing.T, keys, held int) (hitRate float64) {
	const runs = 4
	l := newCacheLoad(t, keys, "", redistest.Redis(t))
	l.must("config", "set", "maxmemory-policy", "allkeys-lru")
	limit := l.info("memory", "used_memory") + held*cacheValueBytes
	for run := range runs {
		if run == runs-1 {
			l.leastTime = 20 * time.Second
		}
		l.must("flushall")
		l.must("config", "set", "maxmemory", limit)
		var err error
		if hitRate, err = l.run(t.Context()); err != nil {
			t.Fatal(err)
		}
		limit += (held - l.size()) * cacheValueBytes
	}
	t.Logf("redis-server: hit rate %.1f %% with %d keys", 100*hitRate, l.size())
	return hitRate
}

// E2E_CACHE_KEYS is how many keys fit into a cache. With it, the test also compares the hit rates with Redis's.
func TestEndToEndACacheStaysWithinItsQuota(t *testing.T) {
	fitting, err := strconv.Atoi(cmp.Or(os.Getenv("E2E_CACHE_KEYS"), "1024"))
	if err != nil {
		t.Fatal(err)
	}
	c := console{startCluster(t, 3, 4), t.TempDir()}
	second, quota := c.startSecondRedisRouter(), fitting*1024
	open := func(name, layout string) *cacheLoad {
		c.run("namespace create "+name+layout, "user add "+name+" --role readwrite --no-password --namespace "+name)
		l := newCacheLoad(t, 5*fitting, c.save(name, "token create "+name+" app"), c.router.redis, second.redis)
		for i := range lastingKeys {
			l.must("set", fmt.Sprint("lasting:", i), i)
		}
		return l
	}
	pages, volatile, neighbour := open("pages", ""), open("volatile", " --spread"), open("pages2", " --spread")
	c.expect("quota set --namespace pages --evict allkeys-lru", 3, "only at a limit")
	c.expect("quota set pages --storage 1MiB --evict allkeys-lru", 2, "needs --namespace")
	c.expect("quota set --namespace pages --evict lfu", 2, "allkeys-lru, volatile-lru or off")
	c.run("kv put root stays", fmt.Sprint("quota set --namespace pages --evict allkeys-lru --storage ", quota),
		fmt.Sprint("quota set --namespace volatile --evict volatile-lru --storage ", quota))

	hitRate := pages.runWithin(quota, func() {
		leader := c.awaitLeaderOf("{__ns:pages__}")
		leader.kill()
		leader.start()
	})
	spreadHitRate := volatile.runWithin(quota, nil)
	least := 0.71 // LRU reaches 0.75, and random eviction 0.68
	if os.Getenv("E2E_CACHE_KEYS") != "" {
		least = hitRateOfRedis(t, 5*fitting, pages.size()) - 0.05
	}
	if min(hitRate, spreadHitRate) < least {
		t.Errorf("the hit rates are %.3f and %.3f, and should be at least %.3f", hitRate, spreadHitRate, least)
	}
	for l, want := range map[*cacheLoad]int{pages: 0, volatile: lastingKeys, neighbour: lastingKeys} {
		if got := l.servers[0].Keys(t.Context(), "lasting:*").Val(); len(got) != want {
			t.Errorf("a namespace has the lasting keys %q, and should have %d", got, want)
		}
	}
	c.expect("kv get root", 0, "stays")
	c.expectCacheInViews(pages, quota)
	c.expectFullVolatileCache(volatile)
}

func (c console) expectCacheInViews(pages *cacheLoad, quota int) {
	t, o := c.t, redis.Options{Addr: c.router.redis, Password: pages.servers[0].Options().Password}
	if evicted := pages.info("stats", "evicted_keys"); evicted < pages.keys/2 || evicted > int(pages.written.Load()) {
		t.Errorf("%d keys were evicted, of %d written", evicted, pages.written.Load())
	}
	expectRedis(t, o, "config get maxmemory", fmt.Sprint("maxmemory:", quota))
	expectRedis(t, o, "config get maxmemory-policy", "allkeys-lru")
	expectRedis(t, o, "info", "maxmemory_policy:allkeys-lru")
	pages.must("set", "brief", 1, "px", 1)
	expectRedis(t, o, "info stats", "expired_keys:1\r")
	c.expect("quota ls", 0, "volatile-lru")
	c.expect("namespace show pages", 0, "keys evicted")
	c.expect("auth export", 0, "EVICTION_ALLKEYS_LRU")
	c.awaitHealthy()
	if health := c.ctl("cluster", "health"); strings.Contains(health, "quota") {
		t.Errorf("a full cache is an issue: %s", health)
	}

	c.expect("backup create @backup --exclude-namespace pages --exclude-namespace absent", 0, "no such namespace")
	c.expect("backup ls @backup --verify", 0, "leaves out the keys of namespace pages")
	c.expect("backup restore @backup --namespace pages --to-namespace restored", 0, "0 keys written")
	c.expect("namespace show restored", 0, "allkeys-lru")

	c.run("user grant pages admin")
	pages.must("config", "set", "notify-keyspace-events", "Ee")
	events := pages.servers[0].Subscribe(t.Context(), "__keyevent@0__:evicted")
	defer events.Close()
	if _, err := events.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.run("quota set --namespace pages --keys 10") // no write follows
	if event, err := events.ReceiveTimeout(t.Context(), 30*time.Second); !strings.Contains(fmt.Sprint(event), "page:") {
		t.Errorf("the first event is %v: %v", event, err)
	}
	expectRedis(t, o, "info keyspace", "keys=10,")
	c.run("quota set --namespace pages --evict off")
	expectRedis(t, o, "set one more", "OOM")
}

func (c console) expectFullVolatileCache(volatile *cacheLoad) {
	t, o := c.t, redis.Options{Addr: c.router.redis, Password: volatile.servers[0].Options().Password}
	c.run(fmt.Sprint("quota set --namespace volatile --keys ", lastingKeys))
	expectRedis(t, o, "info keyspace", fmt.Sprintf("keys=%d,expires=0", lastingKeys))
	// The key has no TTL. Otherwise each attempt that precedes the router's next count would be a new victim.
	expectRedis(t, o, "set one more", "OOM")
	c.expect("cluster health", 0, "has reached its quota")
	volatile.must("del", "lasting:0", "one")
	expectRedis(t, o, "set one more", "OK")
}
