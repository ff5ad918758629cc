package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/router/client"
)

// One shard becomes four under writes to keys without tags. None fails, none takes effect twice, and
// no reader sees a part of one.
func TestEndToEndAtomicWritesWithoutTagsGoOnThroughSplits(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1, fewReplicas)
	kv := c.open()
	defer kv.Close()
	r := redis.NewClient(&redis.Options{Addr: c.router.redis, MaxRetries: -1, ReadTimeout: -1})
	defer r.Close()
	ctx := t.Context()
	keys := func(prefix string) (keys []string) {
		for i := range 8 {
			keys = append(keys, fmt.Sprint(prefix, i))
		}
		return keys
	}
	created, counters := keys("created"), keys("counter")
	expectEqual := func(keys []string, want any) error {
		got, err := r.MGet(ctx, keys...).Result()
		if err != nil {
			return err
		}
		if len(slices.Compact(got)) != 1 || (want != nil && got[0] != want) {
			return fmt.Errorf("safety violation: %v hold %v, want %v", keys, got, want)
		}
		return nil
	}
	steps := []func(n int) error{
		func(n int) error {
			pairs := map[string]any{}
			for _, key := range created {
				pairs[key] = n
			}
			if ok, err := r.MSetNX(ctx, pairs).Result(); err != nil || !ok {
				return fmt.Errorf("MSETNX: %v, %v", ok, err)
			}
			if deleted, err := r.Del(ctx, created...).Result(); err != nil || deleted != int64(len(created)) {
				return fmt.Errorf("DEL: %v, %v", deleted, err)
			}
			return nil
		},
		func(n int) error {
			var writes []client.Op
			for _, key := range counters {
				writes = append(writes, client.IncrementOp([]byte(key), 1))
			}
			if _, applied, err := kv.Atomically(ctx, writes...); err != nil || !applied {
				return fmt.Errorf("the atomic batch: %v, %v", applied, err)
			}
			if err := r.Eval(ctx, "for _, key in ipairs(ARGV) do redis.call('incr', key) end return 1", counters[:1], counters).Err(); err != nil {
				return err
			}
			return expectEqual(counters, fmt.Sprint(2*n))
		},
		func(int) error { return expectEqual(created, nil) },
		func(int) error { return expectEqual(counters, nil) },
	}

	const stepsAfterSplits = 20
	splitting, endSplits := context.WithCancel(ctx)
	defer endSplits()
	var clients errgroup.Group
	for _, step := range steps {
		clients.Go(func() error {
			for n, left := 1, stepsAfterSplits; left > 0; n++ {
				if err := step(n); err != nil {
					return err
				}
				if splitting.Err() != nil {
					left--
				}
			}
			return nil
		})
	}
	c.splitAll()
	c.splitAll()
	endSplits()
	if err := clients.Wait(); err != nil {
		t.Error(err)
	}
	if n := len(c.shardList()); n != 4 {
		t.Errorf("there are %d shards, want 4", n)
	}
}
