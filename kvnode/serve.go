package kvnode

import (
	"context"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/callstream"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// maxInflightPerStream bounds what one router may have unanswered here.
const maxInflightPerStream = 32 << 10

// shardsServer serves routers.
type shardsServer struct {
	kvpb.UnimplementedShardsServer
	node   *Node
	unsent budget.Budget
}

// visitors counts the streams of routers, so that a node that stops can wait
// for them alone.
type visitors struct {
	mu      sync.Mutex
	present int
	closed  bool
	gone    chan struct{} // closed when the last one left a closed house
}

func newVisitors() *visitors { return &visitors{gone: make(chan struct{})} }

// enter is false once the house is closed.
func (v *visitors) enter() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.closed {
		return false
	}
	v.present++
	return true
}

func (v *visitors) leave() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.present--
	v.settle()
}

// close lets nobody in any more, and waits for those inside until ctx ends.
func (v *visitors) close(ctx context.Context) {
	v.mu.Lock()
	v.closed = true
	v.settle()
	v.mu.Unlock()
	select {
	case <-v.gone:
	case <-ctx.Done():
	}
}

// settle notes that the house is closed and empty. The lock is held.
func (v *visitors) settle() {
	if v.closed && v.present == 0 {
		select {
		case <-v.gone:
		default:
			close(v.gone)
		}
	}
}

// Serve carries the calls of one router's stream to the store.
func (s *shardsServer) Serve(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	if !s.node.visitors.enter() {
		return status.Error(codes.Unavailable, "this store is stopping")
	}
	defer s.node.visitors.leave()
	serving := callstream.Serving{
		Name: "store", MaxInflight: maxInflightPerStream,
		Stopping: s.node.stopping, Start: s.start,
		Budget: &s.unsent, Cost: readBytes,
	}
	return serving.Serve(stream)
}

// visit is a message of requests: where their answers go, and when it came.
type visit struct {
	server  *shardsServer
	answers *callstream.Answers
	came    time.Time
}

func (s *shardsServer) start(_ context.Context, calls []*kvpb.Request, answers *callstream.Answers) {
	v := &visit{server: s, answers: answers, came: time.Now()}
	requests := make([]store.Request, len(calls))
	batch := make([]*store.Request, len(calls))
	for i, call := range calls {
		requests[i] = store.Request{Call: call, Answer: land, Context: v}
		batch[i] = &requests[i]
	}
	s.node.store.Submit(batch...)
}

// land answers a request on the stream that it came from.
func land(r *store.Request, response *kvpb.Response) {
	v := r.Context.(*visit)
	response.TookUs = uint32(min(time.Since(v.came).Microseconds(), math.MaxUint32))
	v.answers.Land(r.Call.SizeVT(), admit(&v.server.unsent, response))
}
