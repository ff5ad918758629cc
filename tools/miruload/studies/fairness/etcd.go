package fairness

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type etcdPort struct{ *clientv3.Client }

func connectEtcd(ctx context.Context, addr, user string) (port, error) {
	c, err := clientv3.New(clientv3.Config{Context: ctx, Endpoints: []string{addr}, Username: user, Password: password, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	return etcdPort{c}, nil
}

func (c etcdPort) do(ctx context.Context, op clientv3.Op) error {
	_, err := c.Do(ctx, op)
	return err
}

func (c etcdPort) put(ctx context.Context, key, value string) error {
	return c.do(ctx, clientv3.OpPut(key, value))
}

func (c etcdPort) get(ctx context.Context, key string) error { return c.do(ctx, clientv3.OpGet(key)) }

func (c etcdPort) putAll(ctx context.Context, keys []string, value string) error {
	return c.putWith(ctx, keys, value)
}

func (c etcdPort) putWith(ctx context.Context, keys []string, value string, options ...clientv3.OpOption) error {
	ops := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		ops[i] = clientv3.OpPut(key, value, options...)
	}
	return c.do(ctx, clientv3.OpTxn(nil, ops, nil))
}

func (c etcdPort) list(ctx context.Context, prefix string) error {
	return c.do(ctx, clientv3.OpGet(prefix, clientv3.WithPrefix()))
}

func etcdBehaviours(s size) []behaviour {
	return append(commonBehaviours(s),
		deletions(s, func(ctx context.Context, c port, prefix string) error {
			return c.(etcdPort).do(ctx, clientv3.OpDelete(prefix, clientv3.WithPrefix()))
		}),
		behaviour{
			name: "range comparisons", callers: s.few(),
			prepare: func(ctx context.Context, c port) error { return fill(ctx, "compared/", s.keys, writer(c, small)) },
			call: func(ctx context.Context, c port, _ int) error {
				exist := clientv3.Compare(clientv3.Version("compared/").WithPrefix(), ">", 0)
				return c.(etcdPort).do(ctx, clientv3.OpTxn([]clientv3.Cmp{exist}, []clientv3.Op{clientv3.OpPut("result", small)}, nil))
			},
		},
		leaseExpiry(s),
		watches(s.watches(), func(ctx context.Context, c port) error {
			events := c.(etcdPort).Watch(ctx, watched, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
			created := <-events
			go drain(events)
			return created.Err()
		}),
	)
}

func drain[T any](from <-chan T) {
	for open := true; open; {
		_, open = <-from
	}
}

// leaseExpiry lets a lease with many keys expire. Its call waits for the deletion of the last key.
func leaseExpiry(s size) behaviour {
	const prefix, seconds = "leased/", 2
	var last clientv3.WatchChan
	return behaviour{
		name: "mass expiry", callers: 1, once: true,
		prepare: func(ctx context.Context, p port) error {
			c := p.(etcdPort)
			lease, err := c.Grant(ctx, seconds)
			if err != nil {
				return err
			}
			filling, filled := context.WithCancel(ctx)
			defer filled()
			if _, err := c.KeepAlive(filling, lease.ID); err != nil {
				return err
			}
			last = c.Watch(ctx, keysOf(prefix, s.keys-1, 1)[0], clientv3.WithFilterPut())
			return fill(ctx, prefix, s.keys, func(ctx context.Context, keys []string) error {
				return c.putWith(ctx, keys, small, clientv3.WithLease(lease.ID))
			})
		},
		call: func(context.Context, port, int) error {
			if deleted := <-last; len(deleted.Events) == 0 {
				return errors.Join(errors.New("the watch of the lease's last key has ended"), deleted.Err())
			}
			return nil
		},
	}
}
