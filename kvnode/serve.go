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

// shardsServer serves routers.
type shardsServer struct {
	kvpb.UnimplementedShardsServer
	node *Node
}

// drainer counts the streams of routers, so that a stopping node can wait for them. It also ends
// them when the disk hangs.
type drainer struct {
	mu      sync.Mutex
	active  int
	closed  bool
	drained chan struct{} // closed once the drainer is closed and no stream is left
	aborted chan struct{} // each call of abort closes this channel and creates a new one
}

func newDrainer() *drainer {
	return &drainer{drained: make(chan struct{}), aborted: make(chan struct{})}
}

// abort ends the present streams. Routers of every release then retry their open requests.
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

// tryAdd counts a new stream. It returns false if the drainer is closed.
func (d *drainer) tryAdd() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	d.active++
	return true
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

// signalIfDrained closes d.drained once the drainer is closed and no stream is left. The caller holds mu.
func (d *drainer) signalIfDrained() {
	if d.closed && d.active == 0 {
		select {
		case <-d.drained:
		default:
			close(d.drained)
		}
	}
}

// Serve carries the calls of one router's stream to the store.
func (s *shardsServer) Serve(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	serving, err := s.accept()
	if err != nil {
		return err
	}
	return serving.Serve(stream)
}

// accept counts a new stream as active, and returns the server for that stream. The caller must run the server,
// because a stopping node waits for the stream to end.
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

// requestBatch is the context shared by the requests of one message.
type requestBatch struct {
	answers  *callstream.Answers
	received time.Time
	ended    <-chan struct{} // closed when the router's stream ends
}

// Gone implements store.Origin.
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
		// A Wait request can last long, so it gets an allocation of its own. Otherwise it would keep the batch's
		// shared array, with all the other requests' values, in memory.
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
