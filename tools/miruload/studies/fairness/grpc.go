package fairness

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

type grpcPort struct{ *client.Client }

func connectGRPC(ctx context.Context, addr, user string) (port, error) {
	c, err := client.Open(ctx, addr, client.Options{User: user, Password: password, Timeout: quietTimeout})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	return grpcPort{c}, nil
}

func (c grpcPort) put(ctx context.Context, key, value string) error {
	_, err := c.Put(ctx, []byte(key), []byte(value))
	return err
}

func (c grpcPort) get(ctx context.Context, key string) error {
	_, _, err := c.Get(ctx, []byte(key))
	return err
}

func (c grpcPort) putAll(ctx context.Context, keys []string, value string) error {
	return c.putWith(ctx, keys, value)
}

func (c grpcPort) putWith(ctx context.Context, keys []string, value string, options ...client.WriteOption) error {
	ops := make([]client.Op, len(keys))
	for i, key := range keys {
		ops[i] = client.PutOp([]byte(key), []byte(value), options...)
	}
	return runner.WriteBatch(ctx, c.Client, ops)
}

func (c grpcPort) list(ctx context.Context, prefix string) error {
	for _, err := range c.Scan(ctx, client.Range{Prefix: []byte(prefix)}) {
		if err != nil {
			return err
		}
	}
	return nil
}

func grpcBehaviours(s size) []behaviour {
	return append(commonBehaviours(s),
		deletions(s, func(ctx context.Context, c port, prefix string) error {
			_, err := c.(grpcPort).DeletePrefix(ctx, []byte(prefix), nil)
			return err
		}),
		grpcComparisons(s),
		behaviour{name: "mass expiry", prepare: func(ctx context.Context, c port) error { return c.(grpcPort).expireTogether(ctx, s.keys) }},
		watches(s.watches(), func(ctx context.Context, c port) error {
			events, err := c.(grpcPort).StartWatch(ctx, client.Watch{Prefix: []byte(watched)})
			if err == nil {
				go events(func(client.Event, error) bool { return ctx.Err() == nil })
			}
			return err
		}),
	)
}

// grpcComparisons compares large values by their versions, so that small requests cause much work.
func grpcComparisons(s size) behaviour {
	compared := client.Range{Prefix: []byte("compared/"), KeysOnly: true}
	var records []client.Record
	return behaviour{
		name: "range comparisons", callers: s.few(),
		prepare: func(ctx context.Context, c port) error {
			if err := fill(ctx, string(compared.Prefix), s.keys/100, writer(c, text(16<<10))); err != nil {
				return err
			}
			for record, err := range c.(grpcPort).Scan(ctx, compared) {
				if err != nil {
					return err
				}
				records = append(records, record)
			}
			return nil
		},
		call: func(ctx context.Context, c port, _ int) error {
			_, err := c.(grpcPort).Txn(ctx, client.Txn{
				If:   []client.Comparison{client.CompareRange(client.Range{Prefix: compared.Prefix}, records)},
				Then: []client.Op{client.PutOp([]byte("result"), []byte(small))},
			})
			return err
		},
	}
}

// expireTogether returns when the keys expire. A first pass without a TTL shows how long it takes to write them.
func (c grpcPort) expireTogether(ctx context.Context, keys int) error {
	began := time.Now()
	if err := fill(ctx, "expiring/", keys, writer(c, small)); err != nil {
		return err
	}
	at := time.Now().Add(2 * time.Since(began))
	if err := fill(ctx, "expiring/", keys, func(ctx context.Context, keys []string) error {
		return c.putWith(ctx, keys, small, client.ExpireAt(at))
	}); err != nil {
		return err
	}
	return runner.Sleep(ctx, time.Until(at))
}
