package etcd

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"google.golang.org/grpc"
)

// Lock and Election are etcd's own services, which need only a client. Each call gets a client of its own, which calls
// the other services with the caller's context. So those admit every step as if the caller had sent it.

// overClient turns a method of such a service into a handler.
func overClient[Service, Request, Response any](
	s *Server, name string, newService func(*clientv3.Client) Service, handle func(Service, context.Context, *Request) (*Response, error),
) func(context.Context, *Request) (*Response, error) {
	return func(ctx context.Context, r *Request) (response *Response, err error) {
		err = s.withClient(ctx, name, func(ctx context.Context, client *clientv3.Client) error {
			response, err = handle(newService(client), ctx, r)
			return err
		})
		return response, err
	}
}

func (s *Server) observe(r *v3electionpb.LeaderRequest, stream grpc.ServerStream) error {
	return s.withClient(stream.Context(), "observe", func(ctx context.Context, client *clientv3.Client) error {
		out := &grpc.GenericServerStream[v3electionpb.LeaderRequest, v3electionpb.LeaderResponse]{ServerStream: streamWith{stream, ctx}}
		if err := v3election.NewElectionServer(client).Observe(r, out); err != nil {
			return err
		}
		return ctx.Err()
	})
}

func (s *Server) withClient(ctx context.Context, name string, use func(context.Context, *clientv3.Client) error) error {
	ctx, _, done, err := s.admit(ctx, call{name: name, lasting: true})
	if err != nil {
		return err
	}
	defer done()
	// The client's own context outlives the call, because a waiter that gives up deletes its key with it.
	client := clientv3.NewCtxClient(context.WithoutCancel(ctx))
	client.KV = clientv3.NewKVFromKVClient(adapter.KvServerToKvClient(kvService{s}), client)
	client.Watcher = clientv3.NewWatchFromWatchClient(adapter.WatchServerToWatchClient(watchService{s}), client)
	client.Lease = unrenewed{clientv3.NewLeaseFromLeaseClient(adapter.LeaseServerToLeaseClient(leaseService{s}), client, time.Second)}
	defer client.Close()
	err = use(ctx, client)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// unrenewed leaves the renewal of a lease to its owner. The services start a renewal and stop it at once, which would
// sometimes extend the lease.
type unrenewed struct{ clientv3.Lease }

func (unrenewed) KeepAlive(context.Context, clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	none := make(chan *clientv3.LeaseKeepAliveResponse)
	close(none)
	return none, nil
}

// streamWith replaces the context of a stream.
type streamWith struct {
	grpc.ServerStream

	ctx context.Context
}

func (s streamWith) Context() context.Context { return s.ctx }
