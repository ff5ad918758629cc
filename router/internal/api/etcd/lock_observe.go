package etcd

import (
	"context"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// pacedWatcher gives Observe the events at its client's pace. etcd's own watcher queues them without a bound.
type pacedWatcher struct {
	clientv3.Watcher

	service watchService
}

// Watch honors only a range and a start revision. It closes the channel at any failure.
func (p pacedWatcher) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	op := clientv3.OpGet(key, options...)
	w := &pacedWatch{
		ctx: ctx, events: make(chan clientv3.WatchResponse),
		create: &pb.WatchCreateRequest{Key: op.KeyBytes(), RangeEnd: op.RangeBytes(), StartRevision: op.Rev()},
	}
	go func() {
		defer close(w.events)
		_ = p.service.Watch(w) // Observe can only end, whatever the cause.
	}()
	return w.events
}

// pacedWatch is the server's side of a stream with one watch.
type pacedWatch struct {
	grpc.ServerStream

	ctx    context.Context
	create *pb.WatchCreateRequest // nil once it has been received
	events chan clientv3.WatchResponse
}

func (w *pacedWatch) Context() context.Context { return w.ctx }

func (w *pacedWatch) Recv() (*pb.WatchRequest, error) {
	create := w.create
	if w.create = nil; create == nil {
		return nil, io.EOF
	}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}, nil
}

func (w *pacedWatch) Send(r *pb.WatchResponse) error {
	if r.Canceled {
		return io.EOF
	}
	select {
	case w.events <- clientv3.WatchResponse{Header: r.Header, Events: r.Events}:
		return nil
	case <-w.ctx.Done():
		return w.ctx.Err()
	}
}
