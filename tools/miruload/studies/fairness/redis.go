package fairness

import (
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/miruload/runner"
)

type redisPort struct{ *redis.Client }

func connectRedis(ctx context.Context, addr, user string) (port, error) {
	options := runner.RedisOptions(addr, 1000)
	options.Username, options.Password = user, password
	c := redis.NewClient(options)
	context.AfterFunc(ctx, func() { _ = c.Close() })
	return redisPort{c}, nil
}

func (c redisPort) do(ctx context.Context, command ...any) error {
	if err := c.Do(ctx, command...).Err(); !errors.Is(err, redis.Nil) {
		return err
	}
	return nil
}

func (c redisPort) put(ctx context.Context, key, value string) error {
	return c.do(ctx, "SET", key, value)
}

func (c redisPort) get(ctx context.Context, key string) error { return c.do(ctx, "GET", key) }

func (c redisPort) putAll(ctx context.Context, keys []string, value string) error {
	_, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
		for _, key := range keys {
			p.Set(ctx, key, value, 0)
		}
		return nil
	})
	return err
}

func (c redisPort) list(ctx context.Context, prefix string) error {
	return c.do(ctx, "KEYS", prefix+"*")
}

// repeats returns a behaviour's call that sends one command.
func repeats(command ...any) func(context.Context, port, int) error {
	return func(ctx context.Context, c port, _ int) error { return c.(redisPort).do(ctx, command...) }
}

// pushes returns a behaviour's preparation that creates a list.
func pushes(key, element string, elements int) func(context.Context, port) error {
	return func(ctx context.Context, c port) (err error) {
		atOnce := min(10_000, (512<<10)/len(element))
		for left := elements; left > 0 && err == nil; left -= atOnce {
			err = c.(redisPort).RPush(ctx, key, slices.Repeat([]any{element}, min(left, atOnce))...).Err()
		}
		return err
	}
}

// appends returns a behaviour's call that extends a string, and deletes it at three times the value's length.
func appends(value string) func(context.Context, port, int) error {
	return func(ctx context.Context, c port, _ int) error {
		length, err := c.(redisPort).Append(ctx, "appended", value).Result()
		if err != nil || length < int64(3*len(value)) {
			return err
		}
		return c.(redisPort).do(ctx, "DEL", "appended")
	}
}

// setsInMulti returns a behaviour's call that sets some keys of one tag in a transaction.
func setsInMulti(keys int, value string) func(context.Context, port, int) error {
	return func(ctx context.Context, c port, _ int) error {
		_, err := c.(redisPort).TxPipelined(ctx, func(p redis.Pipeliner) error {
			for _, key := range keysOf("{multi}/", 0, keys) {
				p.Set(ctx, key, value, 0)
			}
			return nil
		})
		return err
	}
}

// checkingScript reads keys that expire, and then computes for a while.
const checkingScript = `for i = 1, 400 do redis.call('PTTL', 'report/' .. i) end
local sum = 0 for i = 1, tonumber(ARGV[1]) do sum = sum + i end return 1`

// largeWrites has only one case in a scaled-down study, because each takes seconds.
func largeWrites(s size) []behaviour {
	const fullBytes = 60 << 20
	long := text(min(fullBytes, 630*s.keys))
	cases := []behaviour{{name: "long strings", callers: 1, call: repeats("SET", "string", long)}}
	if len(long) < fullBytes {
		return cases
	}
	return append(cases,
		behaviour{name: "long appends", callers: 1, call: appends(long)},
		behaviour{name: "large MULTI", callers: 1, call: setsInMulti(50, long[:1<<20])},
	)
}

func redisBehaviours(s size) []behaviour {
	return append(slices.Concat(commonBehaviours(s), largeWrites(s)),
		behaviour{name: "LRANGE", callers: s.clients, prepare: pushes("read", text(1000), s.keys/14), call: repeats("LRANGE", "read", 0, -1)},
		behaviour{name: "LREM", callers: s.clients, prepare: pushes("searched", "job:1234", 10*s.keys), call: repeats("LREM", "searched", 0, "absent")},
		behaviour{name: "endless scripts", callers: s.few(), endless: true, call: repeats("EVAL", "while true do end", 1, "spun")},
		behaviour{
			name: "reading scripts", callers: 2,
			prepare: func(ctx context.Context, c port) error {
				return c.(redisPort).do(ctx, "EVAL", "for i = 1, 400 do redis.call('SET', 'report/' .. i, 'v', 'PX', 20 * i) end", 0)
			},
			call: repeats("EVAL_RO", checkingScript, 0, 50*s.keys),
		},
		behaviour{
			name: "flush", callers: 1, once: true,
			prepare: func(ctx context.Context, c port) error { return fill(ctx, "flushed/", s.keys, writer(c, small)) },
			call:    repeats("FLUSHDB"),
		},
	)
}
