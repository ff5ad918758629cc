package target

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// etcd is a KV that uses etcd's own Go client. Reads are linearizable, which is the default of both etcd and Miruvor.
type etcd struct {
	client *clientv3.Client
	end    string // where scans end; a zero byte stands for the end of all keys
}

// etcdBatch is the most operations that etcd allows in one transaction by default.
const etcdBatch = 128

func openEtcd(ctx context.Context, o Options) (KV, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: o.Endpoints, TLS: o.TLS, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	if _, err := c.Get(ctx, string(o.probeKey())); err != nil {
		c.Close()
		return nil, err
	}
	return etcd{c, clientv3.GetPrefixRangeEnd(o.Prefix)}, nil
}

func (e etcd) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	answer, err := e.client.Get(ctx, string(key))
	if err != nil || len(answer.Kvs) == 0 {
		return nil, false, err
	}
	return answer.Kvs[0].Value, true, nil
}

func (e etcd) Put(ctx context.Context, key, value []byte) error {
	_, err := e.client.Put(ctx, string(key), string(value))
	return err
}

func (e etcd) Scan(ctx context.Context, start []byte, limit int) (records int, err error) {
	answer, err := e.client.Get(ctx, string(start), clientv3.WithRange(e.end), clientv3.WithLimit(int64(limit)))
	if err != nil {
		return 0, err
	}
	return len(answer.Kvs), nil
}

func (e etcd) FillBatch() int { return etcdBatch }

func (e etcd) Fill(ctx context.Context, keys, values [][]byte) error {
	var puts []clientv3.Op
	for i, key := range keys {
		puts = append(puts, clientv3.OpPut(string(key), string(values[i])))
	}
	_, err := e.client.Txn(ctx).Then(puts...).Commit()
	return err
}

func (e etcd) Explain(err error) Failure {
	var known rpctypes.EtcdError
	if errors.As(err, &known) {
		return Failure{Reason: "unknown " + known.Code().String() + ": " + known.Error()}
	}
	return Failure{Reason: "unknown: " + err.Error()}
}

func (e etcd) Close() error { return e.client.Close() }
