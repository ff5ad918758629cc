package protocols

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// CreateInOrder sends one pipeline that creates the keys in order. The callback chooses the command for each key. The
// result says which commands were acknowledged.
func (r Redis) CreateInOrder(ctx context.Context, keys []string, kind func(nth int) int) (acknowledged []bool) {
	p := r.client.Pipeline()
	last := make([]redis.Cmder, len(keys))
	for nth, key := range keys {
		last[nth] = creations[kind(nth)%len(creations)](ctx, p, key)
	}
	_, _ = p.Exec(ctx) // Ignore this error, because the loop below checks each command's error.
	for _, command := range last {
		acknowledged = append(acknowledged, command.Err() == nil)
	}
	return acknowledged
}

// creations lists the ways to create a key. Each function returns the command whose reply acknowledges the creation.
var creations = []func(ctx context.Context, p redis.Pipeliner, key string) redis.Cmder{
	func(ctx context.Context, p redis.Pipeliner, key string) redis.Cmder { return p.Set(ctx, key, 1, 0) },
	func(ctx context.Context, p redis.Pipeliner, key string) redis.Cmder { return p.HSet(ctx, key, "f", 1) },
	func(ctx context.Context, p redis.Pipeliner, key string) redis.Cmder { return p.LPush(ctx, key, 1) },
	func(ctx context.Context, p redis.Pipeliner, key string) redis.Cmder {
		p.Get(ctx, key)
		return p.Incr(ctx, key)
	},
	func(ctx context.Context, p redis.Pipeliner, key string) redis.Cmder {
		p.Do(ctx, "multi")
		p.Do(ctx, "sadd", key, 1)
		return p.Do(ctx, "exec")
	},
	func(ctx context.Context, p redis.Pipeliner, key string) redis.Cmder {
		return p.Eval(ctx, "return redis.call('incr', KEYS[1])", []string{key})
	},
}

// Exists reads whether a key exists.
func (r Redis) Exists(ctx context.Context, key string) (bool, error) {
	n, err := r.client.Exists(ctx, key).Result()
	return n == 1, classify(err)
}
