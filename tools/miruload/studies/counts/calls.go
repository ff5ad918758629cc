package counts

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/studies/transactions"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	// All calls but the transfers use this many keys under the prefix, which are spread over all shards.
	keys       = 100
	prefix     = "key/"
	valueBytes = 100
	msetKeys   = 10
	// large is the weight of a call that reaches several shards.
	large = 5
)

var value = bytes.Repeat([]byte("v"), valueBytes)

func key(n int) []byte { return fmt.Appendf(nil, "%s%03d", prefix, n%keys) }

// interfaces has the names of the clients in package target.
var interfaces = []string{"miruvor", "miruvor-unary", "miruvor-redis", "miruvor-http", "etcd"}

// call is one row of the report. "n" numbers its repetitions, so that all builds get the same keys.
type call struct {
	name string
	// weight divides the number of repetitions. A large call needs fewer for the same precision.
	weight int
	do     func(ctx context.Context, n int) error
}

// connect writes the keys, and returns the calls of the selected interfaces.
func (s *study) connect(ctx context.Context, on *cluster.Cluster) (calls []call, _ error) {
	for _, name := range interfaces {
		if !s.Only.Has(name) {
			continue
		}
		var kv target.KV
		err := on.Await(ctx, time.Minute, func(ctx context.Context) (err error) { // A new etcd takes a moment to reach the router.
			kv, err = s.Connect(ctx, name, target.Options{Endpoints: on.Endpoints(name), Prefix: prefix, Callers: 1})
			return err
		})
		for n := 0; err == nil && n < keys; n++ {
			err = kv.Put(ctx, key(n), value)
		}
		if err != nil {
			return nil, err
		}
		calls = append(calls, put(name, kv), get(name, kv))
		switch name {
		case "miruvor":
			transfers := transactions.Transfers("", on, kv, 1)
			if err := transfers.Prepare(ctx); err != nil {
				return nil, err
			}
			calls = append(calls, call{"miruvor: transfer", large, func(ctx context.Context, _ int) error { return transfers.Call(ctx, 0) }})
			calls = append(calls, scans(kv.(target.Ranger))...)
		case "miruvor-redis":
			calls = append(calls, s.mset(on))
		}
	}
	return calls, nil
}

func put(name string, kv target.KV) call {
	return call{name + ": put", 1, func(ctx context.Context, n int) error { return kv.Put(ctx, key(n), value) }}
}

func get(name string, kv target.KV) call {
	return call{name + ": get", 1, func(ctx context.Context, n int) error {
		got, _, err := kv.Get(ctx, key(n))
		if err == nil && !bytes.Equal(got, value) {
			return fmt.Errorf("safety violation: %s holds %q, not what was written", key(n), got)
		}
		return err
	}}
}

func scans(kv target.Ranger) []call {
	check := func(found int, err error) error {
		if err == nil && found != keys {
			return fmt.Errorf("safety violation: the scan found %d of %d keys", found, keys)
		}
		return err
	}
	return []call{
		{"miruvor: scan", large, func(ctx context.Context, _ int) error { return check(kv.Scan(ctx, []byte(prefix), 0)) }},
		{"miruvor: loose scan", large, func(ctx context.Context, _ int) error {
			listing, err := kv.List(ctx, []byte(prefix))
			return check(len(listing.Records), err)
		}},
	}
}

func (s *study) mset(on *cluster.Cluster) call {
	client := s.ConnectRedis(runner.RedisOptions(on.Endpoints("miruvor-redis")[0], 1))
	return call{"miruvor-redis: MSET", large, func(ctx context.Context, n int) error {
		var pairs []any
		for i := range msetKeys {
			pairs = append(pairs, key(n*msetKeys+i), value)
		}
		return client.MSet(ctx, pairs...).Err()
	}}
}
