package daemons

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// etcdTimeout is how long a request waits for a quorum, as with etcd's defaults.
const etcdTimeout = 7 * time.Second

// etcdClient connects one simulated process to the fake etcd. The embedded interfaces are nil, so calling a method
// that the fake lacks panics.
type etcdClient struct {
	pb.KVClient
	clientv3.Lease
	clientv3.Watcher

	etcd    *etcd
	life    context.Context
	machine *machine
	disk    *etcdDisk
}

// do waits for a quorum, and runs a request.
func (c *etcdClient) do(ctx context.Context, request func(*history)) error {
	for began := time.Now(); time.Since(began) < etcdTimeout; _ = pause(ctx, troubleInterval) {
		if err := cmp.Or(c.life.Err(), ctx.Err()); err != nil || c.etcd.try(c, request) {
			return err
		}
	}
	return rpctypes.ErrGRPCTimeout
}

func (c *etcdClient) Txn(ctx context.Context, req *pb.TxnRequest, _ ...grpc.CallOption) (resp *pb.TxnResponse, err error) {
	err = c.do(ctx, func(h *history) { resp = h.txn(req) })
	return resp, err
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

func (c *etcdClient) Grant(ctx context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	id := clientv3.LeaseID(rand.Int64() | 1)
	err := c.do(ctx, func(*history) { c.etcd.leases[id] = lease{time.Duration(ttl) * time.Second, time.Now()} })
	return &clientv3.LeaseGrantResponse{ID: id, TTL: ttl}, err
}

func (c *etcdClient) KeepAlive(ctx context.Context, id clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	ended := make(chan *clientv3.LeaseKeepAliveResponse)
	go func() {
		defer close(ended)
		var known lease
		for {
			c.etcd.try(c, func(*history) {
				if known = c.etcd.leases[id]; !known.expired() {
					known.renewed = time.Now()
					c.etcd.leases[id] = known
				}
			})
			if known.expired() || pause(ctx, known.ttl/3) != nil {
				return
			}
		}
	}()
	return ended, nil
}

func (c *etcdClient) Revoke(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	return &clientv3.LeaseRevokeResponse{}, c.do(ctx, func(*history) { delete(c.etcd.leases, id) })
}

// Watch is a simplified etcd watch. It ends after its first response, or when it finds no quorum.
func (c *etcdClient) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	op, responses := clientv3.OpGet(key, options...), make(chan clientv3.WatchResponse, 1)
	go func() {
		defer close(responses)
		var events []*clientv3.Event
		var changed chan struct{}
		look := func(h *history) {
			events, changed = h.changes(op.KeyBytes(), op.RangeBytes(), op.Rev()), c.etcd.changed
		}
		for c.do(ctx, look) == nil {
			if len(events) > 0 {
				responses <- clientv3.WatchResponse{Events: events}
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	return responses
}

func (c *etcdClient) Close() error { return nil }
