package etcd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// testStream is both ends of a stream without buffers, so a client that does not read stalls the handler.
type testStream[Request, Response any] struct {
	grpc.ServerStream

	t         testing.TB
	ctx       context.Context
	leave     context.CancelFunc
	requests  chan *Request
	responses chan *Response
	ended     chan error
}

func newTestStream[Request, Response any](ctx context.Context, t testing.TB) *testStream[Request, Response] {
	s := &testStream[Request, Response]{t: t, requests: make(chan *Request), responses: make(chan *Response), ended: make(chan error, 1)}
	s.ctx, s.leave = context.WithCancel(ctx)
	return s
}

func (s *testStream[Request, Response]) Context() context.Context { return s.ctx }

func (s *testStream[Request, Response]) Send(r *Response) error {
	select {
	case s.responses <- r:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *testStream[Request, Response]) Recv() (*Request, error) {
	select {
	case r, open := <-s.requests:
		if !open {
			return nil, io.EOF
		}
		return r, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// next returns the next response, or nil if none comes within a second of virtual time.
func (s *testStream[Request, Response]) next() *Response {
	select {
	case r := <-s.responses:
		return r
	case <-time.After(time.Second):
		return nil
	}
}

// end returns the handler's error, after at most a minute of virtual time.
func (s *testStream[Request, Response]) end() error {
	s.t.Helper()
	select {
	case err := <-s.ended:
		return err
	case <-time.After(time.Minute):
		s.t.Fatal("the stream has not ended")
		return nil
	}
}

// inBubble runs a test with a new etcd in virtual time. It fails if a goroutine is left.
func inBubble(t *testing.T, c Config, test func(t *testing.T, f *fixture)) {
	t.Helper()
	waittest.InVirtualTime(t, func(t *testing.T) { test(t, open(t, c)) })
}

type testWatches struct {
	*testStream[pb.WatchRequest, pb.WatchResponse]
}

func (f *fixture) watches() testWatches { return f.watchesWith(f.ctx) }

func (f *fixture) watchesWith(ctx context.Context) testWatches {
	s := newTestStream[pb.WatchRequest, pb.WatchResponse](ctx, f.t)
	go func() {
		defer s.leave()
		s.ended <- watchService{f.server}.Watch(s)
	}()
	return testWatches{s}
}

// watch opens a stream with one watch.
func (f *fixture) watch(r *pb.WatchCreateRequest) testWatches {
	f.t.Helper()
	s := f.watches()
	s.start(r)
	return s
}

func keysFrom(key, end string, revision int64) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end), StartRevision: revision}
}

func (s testWatches) create(r *pb.WatchCreateRequest) {
	s.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
}

func (s testWatches) start(r *pb.WatchCreateRequest) {
	s.t.Helper()
	s.create(r)
	if got := s.next(); got == nil || !got.Created || got.Canceled {
		s.t.Fatalf("the creation of a watch gave %v", got)
	}
}

func (s testWatches) cancel(id int64) {
	s.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}
}

func (s testWatches) requestProgress() {
	s.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
}

// drain returns all responses until the stream is silent.
func (s testWatches) drain() (all []*pb.WatchResponse) {
	for r := s.next(); r != nil; r = s.next() {
		all = append(all, r)
	}
	return all
}

// want checks all responses until the stream is silent. Each event is one line, because their grouping depends on timing.
func (s testWatches) want(lines ...string) {
	s.t.Helper()
	var got []string
	for _, r := range s.drain() {
		got = append(got, showWatchResponse(r)...)
	}
	if got, want := strings.Join(got, "\n"), strings.Join(lines, "\n"); got != want {
		s.t.Errorf("the stream gave\n%.2000s\nwant\n%.2000s", got, want)
	}
}

func showWatchResponse(r *pb.WatchResponse) (lines []string) {
	add := func(format string, args ...any) {
		lines = append(lines, fmt.Sprintf("%d: ", r.WatchId)+fmt.Sprintf(format, args...))
	}
	switch {
	case r.Created && r.Canceled:
		add("refused: %s", r.CancelReason)
	case r.Created:
		add("created at %d", r.Header.Revision)
	case r.CompactRevision != 0 && r.Canceled:
		add("compacted at %d", r.CompactRevision)
	case r.Canceled:
		add("canceled")
	case len(r.Events) == 0:
		add("progress %d", r.Header.Revision)
	}
	for _, e := range r.Events {
		if e.Type == mvccpb.Event_DELETE {
			add("deleted %s", showKVs(e.Kv, e.PrevKv))
		} else {
			add("%s", showKVs(e.Kv, e.PrevKv))
		}
	}
	return lines
}
