package kvnode

import (
	"context"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// shardsServer implements the RPC service through which routers send requests to this store's shards.
type shardsServer struct {
	kvpb.UnimplementedShardsServer
	node *Node
}

// drainer counts the open streams from routers, so that a stopping node can wait for the streams to finish. It can
// also abort all streams, which the store does when its disk hangs.
type drainer struct {
	mu     sync.Mutex
	active int
	closed bool
	// drained is closed when new streams are no longer accepted (d.closed) and the last open stream has ended.
	drained chan struct{}
	aborted chan struct{} // closed to end all open streams, and then replaced with a new channel
}

func newDrainer() *drainer {
	return &drainer{drained: make(chan struct{}), aborted: make(chan struct{})}
}

// abort ends all open streams from routers, which makes the routers retry their unanswered requests. This works with
// routers of every release.
func (d *drainer) abort() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.aborted)
	d.aborted = make(chan struct{})
}

func (d *drainer) nextAbort() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.aborted
}

// tryAdd counts a new stream from a router. It returns false if the node is stopping and accepts no more streams.
func (d *drainer) tryAdd() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	d.active++
	return true
}

func (d *drainer) hasStreams() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.active > 0
}

func (d *drainer) done() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.active--
	d.signalIfDrained()
}

// close refuses new streams, and waits for the active ones until ctx ends.
func (d *drainer) close(ctx context.Context) {
	d.mu.Lock()
	d.closed = true
	d.signalIfDrained()
	d.mu.Unlock()
	select {
	case <-d.drained:
	case <-ctx.Done():
	}
}

// signalIfDrained closes the channel d.drained if the node is stopping and the last stream from a router has ended.
// The caller holds mu.
func (d *drainer) signalIfDrained() {
	if d.closed && d.active == 0 {
		select {
		case <-d.drained:
		default:
			close(d.drained)
		}
	}
}

// Serve passes the requests on one router's stream to the store, and sends the responses back.
func (s *shardsServer) Serve(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	serving, err := s.accept()
	if err != nil {
		return err
	}
	return serving.Serve(stream)
}

// accept admits a new stream from a router, and returns the handler that serves it. The caller must run the handler.
// Otherwise the stream would count as active forever, and would delay the node's shutdown.
func (s *shardsServer) accept() (*callstream.Serving, error) {
	if !s.node.drainer.tryAdd() {
		return nil, status.Error(codes.Unavailable, "this store is stopping")
	}
	return &callstream.Serving{
		Name: "store", MaxInflight: maxInflightPerStream,
		Stopping: s.node.stopping, Abort: s.node.drainer.nextAbort(), Start: s.start, Opened: s.opened,
	}, nil
}

func (s *shardsServer) opened(answers *callstream.Answers) (closed func()) {
	remove := s.node.announcer.add(answers)
	return func() {
		remove()
		s.node.drainer.done()
	}
}

// requestBatch is the state shared by the requests that arrived in one message from a router.
type requestBatch struct {
	answers  *callstream.Answers
	received time.Time
	ended    <-chan struct{} // closed when the router's stream ends
}

// Gone reports whether the router's stream has ended. It implements store.Origin.
func (b *requestBatch) Gone() bool {
	select {
	case <-b.ended:
		return true
	default:
		return false
	}
}

func (s *shardsServer) start(ctx context.Context, calls []*kvpb.Request, answers *callstream.Answers) {
	b := &requestBatch{answers: answers, received: time.Now(), ended: ctx.Done()}
	requests := make([]store.Request, len(calls))
	batch := make([]*store.Request, len(calls))
	for i, call := range calls {
		batch[i] = &requests[i]
		// A Wait request stays open until a key changes, which can take long. Allocate it separately, so that it does
		// not keep the whole "requests" slice and its values in memory.
		if call.GetWait() != nil {
			batch[i] = &store.Request{}
		}
		*batch[i] = store.Request{Call: call, Respond: respond, Context: b, AwaitsSent: true}
	}
	s.node.store.Submit(batch...)
}

// respond answers a request on the stream that it came from.
func respond(r *store.Request, response *kvpb.Response) {
	b := r.Context.(*requestBatch)
	response.TookUs = uint32(min(time.Since(b.received).Microseconds(), math.MaxUint32))
	b.answers.RespondFor(r, r.Call.SizeVT(), response)
}
