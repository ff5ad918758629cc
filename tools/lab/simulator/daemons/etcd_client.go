package daemons

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/pd/meta"
)

// etcdClient serves one process. The embedded interfaces are nil, so a call that is not simulated panics.
type etcdClient struct {
	pb.KVClient
	clientv3.Lease
	clientv3.Watcher

	etcd *etcd
	life context.Context
}

// connect returns the client of a new process, and expires the leases of earlier processes.
func (e *etcd) connect(life context.Context) *clientv3.Client {
	e.endLeases()
	c := &etcdClient{etcd: e, life: life}
	client := clientv3.NewCtxClient(life)
	client.KV, client.Lease, client.Watcher = clientv3.NewKVFromKVClient(c, client), c, c
	return client
}

// startAt records a change of the placement driver's address, as a real driver does when its embedded etcd starts at
// a new address (R69).
func (e *etcd) startAt(life context.Context, addr string) error {
	former := e.addr
	e.addr = addr
	if former == "" || former == addr {
		return nil
	}
	term, err := meta.Campaign(life, e.connect(life), meta.Candidate{Addr: addr}, time.Second)
	if err != nil {
		return err
	}
	defer term.Resign()
	if err := term.Prepare(life); err != nil {
		return err
	}
	return term.Relocate(life)
}

func (e *etcd) endLeases() {
	e.update(func(next records, _ int64) {
		maps.DeleteFunc(next, func(_ string, kv *mvccpb.KeyValue) bool { return kv.Lease != 0 })
	})
}

func (c *etcdClient) Txn(ctx context.Context, req *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	if err := cmp.Or(c.life.Err(), ctx.Err()); err != nil {
		return nil, err
	}
	return c.etcd.txn(req), nil
}

func (c *etcdClient) Range(ctx context.Context, req *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	resp, err := c.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: req}}}})
	if err != nil {
		return nil, err
	}
	found := resp.Responses[0].GetResponseRange()
	found.Header = resp.Header
	return found, nil
}

func (c *etcdClient) Grant(_ context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	return &clientv3.LeaseGrantResponse{ID: clientv3.LeaseID(rand.Int64() | 1), TTL: ttl}, c.life.Err()
}

func (c *etcdClient) KeepAlive(ctx context.Context, _ clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	ended := make(chan *clientv3.LeaseKeepAliveResponse)
	context.AfterFunc(ctx, func() { close(ended) })
	return ended, nil
}

// Revoke ends all leases. That is correct because the only driver has one lease at a time.
func (c *etcdClient) Revoke(context.Context, clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	if err := c.life.Err(); err != nil {
		return nil, err
	}
	c.etcd.endLeases()
	return &clientv3.LeaseRevokeResponse{}, nil
}

// Watch signals the first change, without its events.
func (c *etcdClient) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	op, changed := clientv3.OpGet(key, options...), make(chan clientv3.WatchResponse, 1)
	go func() {
		defer close(changed)
		c.etcd.awaitChange(ctx, op.KeyBytes(), op.RangeBytes(), op.Rev())
		changed <- clientv3.WatchResponse{}
	}()
	return changed
}

func (c *etcdClient) Close() error { return nil }
