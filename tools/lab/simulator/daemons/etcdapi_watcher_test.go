package daemons

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// watch follows the keys with a prefix, and their previous values, until the client is closed. It returns once the watch is created.
// Without a revision, it begins after the present one.
//
// The watches of clientv3 wait on a global channel, which stops virtual time. This one resumes as they do: only after "unavailable",
// and after the latest event or progress notification, so an early notification loses events.
func (s *etcdScene) watch(c *clientv3.Client, prefix string, from int64) <-chan *pb.WatchResponse {
	s.t.Helper()
	all := clientv3.OpGet(prefix, clientv3.WithPrefix())
	w := &resumingWatch{
		request:   pb.WatchCreateRequest{Key: all.KeyBytes(), RangeEnd: all.RangeBytes(), StartRevision: from, PrevKv: true},
		responses: make(chan *pb.WatchResponse, 1000), progressEvery: s.progressEvery,
	}
	go func() {
		defer close(w.responses)
		err := w.follow(s.ctx, c.ActiveConnection())
		for status.Code(err) == codes.Unavailable && pause(c.Ctx(), 100*time.Millisecond) == nil {
			err = w.follow(s.ctx, c.ActiveConnection())
		}
		if err != nil && status.Code(err) != codes.Canceled && c.Ctx().Err() == nil {
			w.responses <- &pb.WatchResponse{Canceled: true, CancelReason: err.Error()}
		}
	}()
	if r := <-w.responses; !r.GetCreated() || r.Canceled {
		s.t.Fatalf("the watch begins with %v", r)
	}
	return w.responses
}

type resumingWatch struct {
	request       pb.WatchCreateRequest
	responses     chan *pb.WatchResponse
	progressEvery time.Duration
	created       bool
}

// follow returns nil if the server has canceled the watch.
func (w *resumingWatch) follow(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(conn).Watch(ctx, grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(1<<30))
	if err != nil {
		return err
	}
	_ = stream.Send(createRequest(&w.request)) // Recv returns the stream's error.
	go func() {
		for w.progressEvery > 0 && pause(ctx, w.progressEvery) == nil {
			_ = stream.Send(progressRequest())
		}
	}()
	for {
		r, err := stream.Recv()
		switch {
		case err != nil:
			return err
		case r.Created && w.created && !r.Canceled:
			continue
		case len(r.Events) > 0:
			w.request.StartRevision = r.Events[len(r.Events)-1].Kv.ModRevision + 1
		case !r.Created || w.request.StartRevision == 0:
			w.request.StartRevision = r.Header.Revision + 1
		}
		w.created = true
		w.responses <- r
		if r.Canceled {
			return nil
		}
	}
}

func createRequest(r *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
}

func progressRequest() *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
}

// wantEvents reads responses until it has as many events as are wanted.
func (s *etcdScene) wantEvents(responses <-chan *pb.WatchResponse, want ...string) {
	s.t.Helper()
	var got []string
	for len(got) < len(want) {
		r, open := <-responses
		if !open || r.Canceled {
			s.t.Fatalf("the watch ends after %q: %v", got, r)
		}
		for _, e := range r.Events {
			got = append(got, describeEvent(e))
		}
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the events are %q, want %q", got, want)
	}
}

func describeEvent(e *mvccpb.Event) string {
	text := fmt.Sprintf("%d %s %s=%.20s", e.Kv.ModRevision, e.Type, e.Kv.Key, e.Kv.Value)
	if e.PrevKv != nil {
		text += fmt.Sprintf(" was %.20s", e.PrevKv.Value)
	}
	return text
}

// openWatch starts a watch on a stream of its own, which nothing reads but the test.
func (s *etcdScene) openWatch(router *machine, request *pb.WatchCreateRequest) pb.Watch_WatchClient {
	stream, err := pb.NewWatchClient(s.dialEtcd(router, s.site.Dial())).Watch(s.ctx)
	s.must(err)
	s.must(stream.Send(createRequest(request)))
	return stream
}

func (s *etcdScene) receive(stream pb.Watch_WatchClient) *pb.WatchResponse {
	s.t.Helper()
	r, err := stream.Recv()
	s.must(err)
	return r
}
