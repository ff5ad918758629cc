package protocols

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"
)

// watchTeller returns a bank client that reads with a MULTI of GETs, and writes with WATCH and MULTI.
func (d redisClient) watchTeller() Teller {
	return Teller{Name: "MULTI", Read: d.readByMulti, Transfer: d.transferByMulti}
}

func (d redisClient) readByMulti(ctx context.Context, keys []string) ([]int64, error) {
	p := d.client.TxPipeline()
	var gets []*redis.StringCmd
	for _, key := range keys {
		gets = append(gets, p.Get(ctx, key))
	}
	_, _ = p.Exec(ctx) // Ignore this error, because the loop below checks each command's error.
	for _, get := range gets {
		if err := get.Err(); err != nil && !errors.Is(err, redis.Nil) {
			return nil, err
		}
	}
	return balancesOf(keys, gets, (*redis.StringCmd).Val)
}

func (d redisClient) transferByMulti(ctx context.Context, t Transfer) error {
	sent := false
	err := d.client.Watch(ctx, func(tx *redis.Tx) error {
		balances, err := readByMGet(ctx, tx, []string{t.From, t.To})
		if err != nil {
			return err
		}
		amount, p := t.amount(balances[0]), tx.TxPipeline()
		if t.Close {
			p.Del(ctx, t.From)
		} else {
			p.Set(ctx, t.From, balances[0]-amount, 0)
		}
		p.Set(ctx, t.To, balances[1]+amount, 0)
		p.Incr(ctx, t.Counter)
		sent = true
		_, err = p.Exec(ctx)
		return err
	}, t.From, t.To)
	switch {
	case errors.Is(err, redis.TxFailedErr):
		return errConflict
	case err != nil && !sent:
		return refused{err}
	}
	return markNotDone(err)
}

var (
	readScript = redis.NewScript(`
local values = {}
for i, key in ipairs(KEYS) do values[i] = redis.call('GET', key) end
return values`)

	// transferScript moves money between two accounts, and increments a counter. It gets the counter's key in ARGV
	// instead of KEYS, to test scripts that use undeclared keys.
	transferScript = redis.NewScript(`
local from, amount = tonumber(redis.call('GET', KEYS[1]) or 0), tonumber(ARGV[1])
if ARGV[2] == '1' then
	amount = from
	redis.call('DEL', KEYS[1])
else
	redis.call('SET', KEYS[1], from - amount)
end
redis.call('INCRBY', KEYS[2], amount)
return redis.call('INCR', ARGV[3])`)
)

func (d redisClient) scriptTeller() Teller {
	return Teller{
		Name: "EVAL",
		Read: func(ctx context.Context, keys []string) ([]int64, error) {
			values, err := readScript.Run(ctx, d.client, keys).Slice()
			if err != nil {
				return nil, err
			}
			return balancesOf(keys, values, textOrEmpty)
		},
		Transfer: func(ctx context.Context, t Transfer) error {
			return markNotDone(transferScript.Run(ctx, d.client, []string{t.From, t.To}, t.Amount, t.Close, t.Counter).Err())
		},
	}
}

func (d redisClient) msetTeller() Teller {
	return Teller{
		Name: "MSET",
		Read: func(ctx context.Context, keys []string) ([]int64, error) { return readByMGet(ctx, d.client, keys) },
		Overwrite: func(ctx context.Context, keys []string, balances []int64) error {
			if len(balances) == 0 {
				return markNotDone(d.client.Del(ctx, keys...).Err())
			}
			var pairs []any
			for i, key := range keys {
				pairs = append(pairs, key, balances[i])
			}
			return markNotDone(d.client.MSet(ctx, pairs...).Err())
		},
	}
}

func readByMGet(ctx context.Context, c redis.Cmdable, keys []string) ([]int64, error) {
	values, err := c.MGet(ctx, keys...).Result()
	if err != nil {
		return nil, err
	}
	return balancesOf(keys, values, textOrEmpty)
}

func textOrEmpty(value any) string {
	text, _ := value.(string)
	return text
}

func markNotDone(err error) error {
	if surelyNotDone(err) {
		return refused{err}
	}
	return err
}
