package etcd

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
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
		client.Watcher = pacedWatcher{client.Watcher, watchService{s}}
		out := &grpc.GenericServerStream[v3electionpb.LeaderRequest, v3electionpb.LeaderResponse]{ServerStream: streamWith{stream, ctx}}
		if err := v3election.NewElectionServer(client).Observe(r, out); err != nil {
			return err
		}
		return status.Error(codes.Unavailable, "miruvor: the watch of the election has ended: observe it again")
	})
}

func (s *Server) withClient(ctx context.Context, name string, use func(context.Context, *clientv3.Client) error) error {
	ctx, sp, done, err := s.admit(ctx, call{name: name, lasting: true})
	if err != nil {
		return err
	}
	defer done()
	// The client's own context outlives the call, because a waiter that gives up deletes its key with it.
	client := clientv3.NewCtxClient(context.WithoutCancel(ctx))
	client.KV = clientv3.NewKVFromKVClient(adapter.KvServerToKvClient(wholeTxns{kvService: kvService{s}}), client)
	client.Watcher = clientv3.NewWatchFromWatchClient(adapter.WatchServerToWatchClient(watchServer{watchService: watchService{s}}), client)
	client.Lease = unrenewed{clientv3.NewLeaseFromLeaseClient(adapter.LeaseServerToLeaseClient(leaseServer{leaseService: leaseService{s}}), client, time.Second)}
	defer client.Close()
	if err := use(ctx, client); err != nil {
		// An inner call can be ended before the outer one, and the services then report only that they have lost it.
		return cmp.Or(context.Cause(ctx), s.checkStillServed(guard.From(ctx), name, sp.id.id), withCode(err))
	}
	return nil
}

// withCode restores the code, which the client has removed, of a lacking permission and of an error that a retry can cure.
// All others have the code Unknown, as in etcd.
func withCode(err error) error {
	if known, ok := errors.AsType[rpctypes.EtcdError](err); ok && (known.Code() == codes.PermissionDenied || mayPass(status.Error(known.Code(), ""))) {
		return status.Error(known.Code(), known.Error())
	}
	return err
}

// etcd's adapters take the generated interfaces of servers, which only an embedded type can complete.
type (
	watchServer struct {
		watchService
		pb.UnsafeWatchServer
	}
	leaseServer struct {
		leaseService
		pb.UnsafeLeaseServer
	}
)

// wholeTxns finishes a Txn although its caller has left. The services delete a waiter's key only if they have seen the
// Txn that puts it succeed, and a forgotten key would hold the lock until its lease ends.
type wholeTxns struct {
	kvService
	pb.UnsafeKVServer
}

func (w wholeTxns) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	return w.kvService.RangeStream(r, stream)
}

func (w wholeTxns) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	return w.kvService.Txn(context.WithoutCancel(ctx), r)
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
