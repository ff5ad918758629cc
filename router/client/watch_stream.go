package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/hedge"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// These limits keep messages within gRPC's size limit. Several watches share one stream, and an oversized message
// would end them all.
//   - maxWatchRequestBytes bounds one watch request, and is enough for any valid request.
//   - maxControls bounds the number of requests in one message.
const (
	maxWatchRequestBytes = 128 << 10
	maxControls          = 32
)

// watchStreams manages the gRPC stream that all of a client's watches on one router share. The stream stays open
// while any watch uses it. It has its own connection, so that a flood of changes cannot delay other calls.
type watchStreams struct {
	dial   func() (*hedge.Conn, error)
	tokens *tokens

	// mu guards the fields below, and also the state of the streams and their subscriptions.
	mu      sync.Mutex
	conn    *hedge.Conn // nil before the first watch
	current *watchStream
	closed  bool
}

// watchStream is one gRPC stream of KV.Watches. It has three goroutines: the first sends, the second receives, and
// the third checks the router's health while no messages arrive.
type watchStream struct {
	owner  *watchStreams
	conn   *hedge.Conn
	token  *token // the authentication token with which the stream was opened
	cancel context.CancelFunc
	heard  atomic.Bool   // set if a message has arrived since the last health check
	due    chan struct{} // wakes the sending goroutine when messages for the router are queued

	lastID        uint64
	subscriptions map[uint64]*subscription
	controls      []*kvpb.WatchControl
}

// subscription is one watch on a shared stream. It buffers all its incoming messages, so that a slow watch never
// holds up the others. Flow control bounds the buffer: the router pauses a watch once kvpb.WatchWindowBytes are
// unacknowledged.
type subscription struct {
	stream  *watchStream
	id      uint64
	arrived chan struct{}

	inbox []*kvpb.WatchResponse
	err   error // why the watch has ended; returned once the inbox is empty
	read  int   // bytes that were read but not yet acknowledged to the router
}

// subscribe starts a watch, which the caller must close.
func (p *watchStreams) subscribe(r *kvpb.WatchRequest) (*subscription, error) {
	if size := r.SizeVT(); size > maxWatchRequestBytes {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_TOO_LARGE, "the keys and the token of the watch have %d bytes: check them", size)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil {
		if err := p.open(); err != nil {
			return nil, err
		}
	}
	s := p.current
	s.lastID++
	sub := &subscription{stream: s, id: s.lastID, arrived: make(chan struct{}, 1)}
	s.subscriptions[sub.id] = sub
	s.enqueue(&kvpb.WatchControl{Id: sub.id, Start: proto.CloneOf(r)})
	return sub, nil
}

// open starts a new stream and makes it the current one. The caller must hold mu.
func (p *watchStreams) open() (err error) {
	if p.closed {
		return callstream.ErrClosed
	}
	if p.conn == nil {
		if p.conn, err = p.dial(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &watchStream{owner: p, conn: p.conn, cancel: cancel, due: make(chan struct{}, 1), subscriptions: map[uint64]*subscription{}}
	s.token = p.tokens.current.Load()
	p.current = s
	go func() { s.fail(s.token.explainEnd(s.receive(ctx))) }()
	return nil
}

func (p *watchStreams) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.conn != nil {
		_ = p.conn.Close() // fails only if the connection is closed already
	}
}

// enqueue queues a message for the router. The caller must hold s.owner.mu.
func (s *watchStream) enqueue(c *kvpb.WatchControl) {
	s.controls = append(s.controls, c)
	notify(s.due)
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

type watchWire = grpc.BidiStreamingClient[kvpb.WatchesRequest, kvpb.WatchesResponse]

func (s *watchStream) receive(ctx context.Context) error {
	channel, err := s.conn.Acquire(ctx)
	if err != nil {
		return err
	}
	go s.checkHealth(ctx, channel)
	wire, err := kvpb.NewKVClient(channel).Watches(s.token.bind(ctx))
	if err != nil {
		return err
	}
	go s.send(ctx, wire)
	for {
		response, err := wire.Recv()
		if err != nil {
			return err
		}
		s.heard.Store(true)
		s.dispatch(response.Messages)
	}
}

// checkHealth ends the stream when its router becomes unresponsive. gRPC's keepalive would take 13 s to notice that.
func (s *watchStream) checkHealth(ctx context.Context, channel *grpc.ClientConn) {
	err := callstream.WatchHealth(ctx, healthCheck(s.conn, channel), &s.heard, func() bool { return true })
	if errors.Is(err, callstream.ErrStill) {
		s.fail(err)
	}
}

// send writes the queued messages to the router, such as requests to start or cancel a watch. After an error it just
// returns, because gRPC reports the cause to the goroutine that reads the stream.
func (s *watchStream) send(ctx context.Context, wire watchWire) {
	for {
		select {
		case <-s.due:
		case <-ctx.Done():
			return
		}
		s.owner.mu.Lock()
		controls := s.controls
		s.controls = nil
		s.owner.mu.Unlock()
		for some := range slices.Chunk(controls, maxControls) {
			if wire.Send(&kvpb.WatchesRequest{Controls: some}) != nil {
				return
			}
		}
	}
}

func (s *watchStream) dispatch(messages []*kvpb.WatchMessage) {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	for _, m := range messages {
		sub := s.subscriptions[m.Id]
		if sub == nil { // the caller has already closed this watch
			continue
		}
		if m.Response != nil {
			sub.inbox = append(sub.inbox, m.Response)
		}
		if m.End != nil {
			sub.err = kvpb.Error(m.End)
		}
		notify(sub.arrived)
	}
}

// fail ends all watches of the stream.
func (s *watchStream) fail(err error) {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	s.retire()
	for _, sub := range s.subscriptions {
		if sub.err == nil {
			sub.err = err
		}
		notify(sub.arrived)
	}
}

// retire cancels the stream, so that the next watch opens a new stream. The caller must hold s.owner.mu.
func (s *watchStream) retire() {
	s.cancel()
	if s.owner.current == s {
		s.owner.current = nil
	}
}

// receive returns the next message of the watch, or why there is none.
func (sub *subscription) receive(ctx context.Context) (*kvpb.WatchResponse, error) {
	for ctx.Err() == nil {
		if m, err := sub.take(); m != nil || err != nil {
			return m, err
		}
		select {
		case <-sub.arrived:
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

func (sub *subscription) take() (*kvpb.WatchResponse, error) {
	s := sub.stream
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	if len(sub.inbox) == 0 {
		return nil, sub.err
	}
	m := sub.inbox[0]
	sub.inbox[0] = nil
	sub.inbox = sub.inbox[1:]
	sub.read += m.SizeVT()
	if sub.read >= kvpb.WatchWindowBytes/2 {
		s.enqueue(&kvpb.WatchControl{Id: sub.id, ReadBytes: uint32(sub.read)})
		sub.read = 0
	}
	return m, nil
}

func (sub *subscription) close() {
	s := sub.stream
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	delete(s.subscriptions, sub.id)
	switch {
	case len(s.subscriptions) == 0:
		s.retire()
	case sub.err == nil:
		s.enqueue(&kvpb.WatchControl{Id: sub.id, Cancel: true})
	}
}
