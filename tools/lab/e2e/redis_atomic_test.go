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

func TestEndToEndLargeCommandsAndWatchesAreAtomic(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 2)
	var clients []*redis.Client
	for _, router := range []*process{c.router, c.secondRouter()} {
		client := redis.NewClient(&redis.Options{Addr: router.redis, MaxRetries: -1, ReadTimeout: time.Minute})
		defer client.Close()
		eventually(t, time.Minute, "transactions over shards", func() error { return client.MSet(t.Context(), "a", 0, "b", 0).Err() })
		clients = append(clients, client)
	}
	expectWholeLargeCommands(t, clients[0], clients[1], "{large}a", "{large}b", "{large}c")
	expectWholeLargeCommands(t, clients[0], clients[1], "large:a", "large:b", "large:c")
	expectWatchOfAbsentKey(t, clients[0], clients[1])
}

// expectWholeLargeCommands reads values of 3 MiB beside their writer.
func expectWholeLargeCommands(t *testing.T, writer, reader *redis.Client, keys ...string) {
	write := func(letter rune) error {
		value := strings.Repeat(string(letter), 3<<20)
		return writer.MSet(t.Context(), keys[0], value, keys[1], value, keys[2], value).Err()
	}
	eventually(t, time.Minute, "the first large MSET", func() error { return write('a') })
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() {
		for _, letter := range "bcdef" {
			if err := write(letter); err != nil && !redis.HasErrorPrefix(err, "TRYAGAIN") {
				t.Errorf("MSET: %v", err)
			}
		}
	})
	for range 6 {
		eventually(t, time.Minute, "a large MGET", func() error {
			got, err := reader.MGet(t.Context(), keys...).Result()
			if err == nil && (got[0] != got[1] || got[1] != got[2]) {
				t.Errorf("safety violation: the values begin with %.1s", got)
			}
			return err
		})
	}
}

func expectWatchOfAbsentKey(t *testing.T, watcher, other *redis.Client) {
	ctx := t.Context()
	exec := func(data string, meanwhile func() error) error {
		return watcher.Watch(ctx, func(tx *redis.Tx) error {
			if err := meanwhile(); err != nil {
				return err
			}
			_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, data, "watcher", 0).Err() })
			return err
		}, "lock")
	}
	passing := func(key string) func() error {
		return func() error { return errors.Join(other.Set(ctx, key, 1, 0).Err(), other.Del(ctx, key).Err()) }
	}
	inScript := func() error {
		return other.Eval(ctx, "redis.call('set', KEYS[1], 1) return redis.call('del', KEYS[1])", []string{"lock"}).Err()
	}
	for _, data := range []string{"{lock}data", "a", "b"} {
		for i, meanwhile := range []func() error{passing("lock"), inScript} {
			if err := exec(data, meanwhile); !errors.Is(err, redis.TxFailedErr) {
				t.Errorf("safety violation: case %d: the EXEC that writes %s ends with %v", i, data, err)
			}
		}
		// A change of the leader fails an EXEC too.
		eventually(t, time.Minute, fmt.Sprint("an EXEC that writes ", data), func() error { return exec(data, passing("{lock}other")) })
	}
}
