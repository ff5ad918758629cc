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

// etcdClient connects one simulated process to the fake etcd. The embedded interfaces are nil, so calling a method
// that the fake lacks panics.
type etcdClient struct {
	pb.KVClient
	clientv3.Lease
	clientv3.Watcher

	etcd *etcd
	life context.Context
}

// connect returns an etcd client for a simulated placement driver that has just started. It expires the etcd leases
// from the driver's earlier runs.
func (e *etcd) connect(life context.Context) *clientv3.Client {
	e.endLeases()
	c := &etcdClient{etcd: e, life: life}
	client := clientv3.NewCtxClient(life)
	client.KV, client.Lease, client.Watcher = clientv3.NewKVFromKVClient(c, client), c, c
	return client
}

// startAt is called when a simulated placement driver starts. If the driver's address has changed, it records the
// change in the fake etcd, as a real driver with an embedded etcd would (R69).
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

// Revoke ignores the lease ID, and ends all etcd leases. That is correct because a simulated cluster has only one
// placement driver, which holds one lease at a time.
func (c *etcdClient) Revoke(context.Context, clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	if err := c.life.Err(); err != nil {
		return nil, err
	}
	c.etcd.endLeases()
	return &clientv3.LeaseRevokeResponse{}, nil
}

// Watch is a simplified etcd watch. When the watched keys first change, it sends one empty response and closes the
// channel.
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
