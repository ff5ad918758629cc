package protocols

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/history"
)

// Transactional returns clients that test the isolation of transactions. They run each call, such as an increment, as
// a read and an unconditional write within one transaction. The results are linearizable only if transactions are
// isolated. The clients share the connections of the given client.
func Transactional(c Client) []history.Client {
	switch c := c.(type) {
	case grpcClient:
		return []history.Client{transactClient(c)}
	case redisClient:
		return []history.Client{watchClient(c), scriptClient(c)}
	}
	return nil
}

func stateOf(value []byte, found bool) (history.Output, error) {
	if !found {
		return history.Output{}, nil
	}
	return shown(value, 0)
}

type transactClient grpcClient

func (d transactClient) Name() string { return "Transact" }

func (d transactClient) Ask(ctx context.Context, in history.Input) (out history.Output, err error) {
	key := []byte(in.Key)
	err = d.kv.Transact(ctx, func(tx *client.Tx) error {
		record, found, err := tx.Get(key)
		if err != nil {
			return refused{err}
		}
		before, err := stateOf(record.Value, found)
		var after history.Output
		switch after, out = history.Apply(before, in); {
		case after == before:
		case after.Held:
			tx.Put(key, number(after.Value))
		default:
			tx.Delete(key)
		}
		return err
	})
	return out, markRefused(err)
}

type watchClient redisClient

func (d watchClient) Name() string { return "MULTI" }

func (d watchClient) Ask(ctx context.Context, in history.Input) (out history.Output, err error) {
	sent := false
	err = d.client.Watch(ctx, func(tx *redis.Tx) error {
		before, err := found(tx.Get(ctx, in.Key))
		if err != nil && !errors.Is(err, redis.Nil) {
			return err
		}
		var after history.Output
		if after, out = history.Apply(before, in); after == before {
			return nil
		}
		sent = true
		_, err = tx.TxPipelined(ctx, func(p redis.Pipeliner) error {
			if after.Held {
				return p.Set(ctx, in.Key, after.Value, 0).Err()
			}
			return p.Del(ctx, in.Key).Err()
		})
		return err
	}, in.Key)
	if err != nil && (!sent || errors.Is(err, redis.TxFailedErr) || surelyNotDone(err)) {
		err = refused{err}
	}
	return out, err
}

type scriptClient redisClient

// callScript performs any history.Call on a key, and returns the key's former value.
var callScript = redis.NewScript(`
local call, value, from = ARGV[1], ARGV[2], ARGV[3]
local old = redis.call('GET', KEYS[1])
if call == 'increment' then
	redis.call('SET', KEYS[1], (old or 0) + value)
elseif call == 'delete' or call == 'take' then
	redis.call('DEL', KEYS[1])
elseif ({put = true, exchange = true, create = not old, replace = old, swap = old == from})[call] then
	redis.call('SET', KEYS[1], value)
end
return old`)

func (d scriptClient) Name() string { return "EVAL" }

func (d scriptClient) Ask(ctx context.Context, in history.Input) (history.Output, error) {
	old, err := callScript.Run(ctx, d.client, []string{in.Key}, in.Call.String(), in.Value, in.From).Text()
	switch {
	case surelyNotDone(err):
		return history.Output{}, refused{err}
	case err != nil && !errors.Is(err, redis.Nil):
		return history.Output{}, err
	}
	before, err := stateOf([]byte(old), err == nil)
	_, out := history.Apply(before, in)
	return out, err
}
