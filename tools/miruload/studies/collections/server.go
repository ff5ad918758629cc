package collections

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

const (
	valueSize = 32
	// smallSize is the number of elements with which a small collection starts.
	smallSize = 10
	// fillers is the number of concurrent calls that fill collections.
	fillers = 16
)

// server is a cluster, together with a pool of Redis connections that never retry a command.
type server struct {
	cluster *cluster.Cluster
	client  *redis.Client
	wait    bool // If "wait" is true, the client sends WAIT 1 after each write, so that Redis waits for one replica.
	serial  atomic.Int64
}

// write sends one command. If s.wait is set, it sends WAIT in the same round trip.
func (s *server) write(ctx context.Context, args ...any) *redis.Cmd {
	if !s.wait {
		return s.client.Do(ctx, args...)
	}
	pipe := s.client.Pipeline()
	cmd := pipe.Do(ctx, args...)
	pipe.Do(ctx, "WAIT", 1, 0)
	if _, err := pipe.Exec(ctx); err != nil {
		cmd.SetErr(err)
	}
	return cmd
}

// expect sends one command, which must reply with a given number.
func (s *server) expect(ctx context.Context, want int, args ...any) error {
	got, err := s.write(ctx, args...).Int()
	if err == nil && got != want {
		err = fmt.Errorf("safety violation: %v replied %d, want %d", args, got, want)
	}
	return err
}

// next returns the number for a new element of a collection. Each call returns a higher number. The numbers start
// above 2^30, because the collections' initial elements use the low numbers.
func (s *server) next() int { return 1<<30 + int(s.serial.Add(1)) }

func member(n int) string { return fmt.Sprintf("m%010d", n) }
func value(n int) string  { return fmt.Sprintf("%0*d", valueSize, n) }

// kind is a type of collection.
type kind struct {
	name string
	// "add" is the Redis command that adds elements to this type of collection, such as HSET. "length" is the command
	// that counts the elements, such as HLEN.
	add, length string
	element     func(n int) []any
	perCall     int // how many elements server.fill adds in one round trip
	// oneByOneOnly is true if one command can add only one element to this type of collection. server.fill then
	// groups several commands with MULTI.
	oneByOneOnly bool
}

var (
	hash   = &kind{"hash", "HSET", "HLEN", func(n int) []any { return []any{member(n), value(n)} }, 10_000, false}
	list   = &kind{"list", "LPUSH", "LLEN", func(n int) []any { return []any{value(n)} }, 10_000, false}
	zset   = &kind{"sorted set", "ZADD", "ZCARD", func(n int) []any { return []any{n, member(n)} }, 10_000, false}
	stream = &kind{"stream", "XADD", "XLEN", func(n int) []any { return []any{"*", "v", value(n)} }, 500, true}
)

// fill adds the given number of elements to each key. The elements are numbered from 0.
func (s *server) fill(ctx context.Context, k *kind, size int, keys ...string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(fillers)
	if len(keys) == 1 {
		// With a single key, allow only two writes in flight. The server serializes the writes to a key, so further
		// writes would only queue up, and might time out.
		group.SetLimit(2)
	}
	for _, key := range keys {
		for from := 0; from < size && ctx.Err() == nil; from += k.perCall {
			group.Go(func() error { return s.addRange(ctx, k, key, from, min(size, from+k.perCall)) })
		}
	}
	return group.Wait()
}

// addRange adds generated elements to a collection, in one round trip. It adds k.element(n) for each n in [first,
// end).
func (s *server) addRange(ctx context.Context, k *kind, key string, first, end int) error {
	args := []any{k.add, key}
	if k.oneByOneOnly {
		pipe := s.client.TxPipeline()
		for n := first; n < end; n++ {
			pipe.Do(ctx, slices.Concat(args, k.element(n))...)
		}
		_, err := pipe.Exec(ctx)
		return err
	}
	for n := first; n < end; n++ {
		args = append(args, k.element(n)...)
	}
	return s.client.Do(ctx, args...).Err()
}

// checkElements fails unless the keys together have the expected number of elements.
func (s *server) checkElements(ctx context.Context, k *kind, want int, keys ...string) error {
	pipe := s.client.Pipeline()
	lengths := make([]*redis.Cmd, len(keys))
	for i, key := range keys {
		lengths[i] = pipe.Do(ctx, k.length, key)
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	got := 0
	for _, length := range lengths {
		n, err := length.Int()
		if err != nil {
			return err
		}
		got += n
	}
	if got != want {
		return fmt.Errorf("safety violation: %s gives %d elements in all, want %d", k.length, got, want)
	}
	return nil
}
