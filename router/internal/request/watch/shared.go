package watch

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Stream connects Hub.Serve to a client that runs many watches over one gRPC stream.
type Stream struct {
	// Receive returns the client's next message. It must not go on blocking after Serve has returned.
	Receive func() (*kvpb.WatchesRequest, error)
	// Send sends an encoded kvpb.WatchesResponse, and must not keep the slice. It may block. "charged" is how many
	// bytes were reserved from Budget for the message. Send must release them.
	Send   func(encoded []byte, charged int) error
	Budget *budget.Budget
	// StateTimeout applies while a watch sends its initial state. The watch fails if it must wait this long for the
	// client to read.
	StateTimeout time.Duration
}

// The type "shared" runs many watches over one gRPC stream (F19).
//
// If each watch had its own goroutine and gRPC messages, that overhead would be several times the cost of handling a
// change. So an idle watch has no goroutine. The stream has one goroutine, which sends the changes of all watches
// together.
//
// The stream's goroutine never waits for a single watch. A watch gets its own goroutine for slow work, such as
// sending existing records, catching up or reading a large value.
type shared struct {
	hub    *Hub
	stream Stream
	ctx    context.Context
	end    context.CancelCauseFunc
	// work wakes the stream's goroutine when a watch has work or has ended, or when the send buffer has messages.
	work  chan struct{}
	batch batch
	// senders has an entry for each watch's goroutine that may wait for room in the batch. The others wait here, in order.
	// If an emptied batch woke thousands, each step of every other request in the router would wait for them to run.
	senders chan struct{}
	// working counts the watches that have a goroutine. The stream's goroutine owns "waiting", which has those that need one.
	working atomic.Int64
	waiting []*member

	mu      sync.Mutex
	members map[uint64]*member
	ready   []*member
	closed  bool // no further watch may join the stream
}

// Serve runs the watches that a client starts on a stream, until ctx ends, the client closes the
// stream or the hub stops. ctx must carry a guard.Caller.
func (h *Hub) Serve(ctx context.Context, stream Stream) error {
	owner := guard.From(ctx).Sharer()
	if d := h.acquireBuffers(owner, streamBytes); d != nil {
		return kvpb.Error(d)
	}
	defer h.buffers.Release(owner, streamBytes)
	s := &shared{hub: h, stream: stream, work: make(chan struct{}, 1), senders: make(chan struct{}, maxSenders), members: map[uint64]*member{}}
	s.ctx, s.end = context.WithCancelCause(ctx)
	defer context.AfterFunc(s.ctx, s.signal)()
	defer context.AfterFunc(h.running, s.signal)()
	go func() { s.end(s.receive()) }()

	s.run()
	s.end(kvpb.Error(shuttingDown()))
	if err := context.Cause(s.ctx); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// run is the goroutine that sends the messages of all watches on the stream. After an error it continues until all
// those watches have ended. An idle watch has no goroutine of its own, so only run can clean it up.
func (s *shared) run() {
	var ready []*member
	retry := time.AfterFunc(goroutinePause, s.signal)
	defer retry.Stop()
	for done := false; !done; {
		<-s.work
		s.mu.Lock()
		ready, s.ready = s.ready, ready[:0]
		s.closed = s.ctx.Err() != nil || s.hub.running.Err() != nil
		done = s.closed && len(s.members) == 0
		s.mu.Unlock()

		now := time.Now()
		for _, m := range ready {
			m.resume(now)
			if s.batch.isFull() {
				s.send()
				now = time.Now()
			}
		}
		clear(ready)
		if !s.startWaiting() {
			retry.Reset(goroutinePause)
		}
		s.send()
	}
}

// startWaiting gives goroutines to the watches that wait for one. It returns false if the memory does not suffice for all.
func (s *shared) startWaiting() bool {
	for ; len(s.waiting) > 0; s.waiting[0], s.waiting = nil, s.waiting[1:] {
		switch m := s.waiting[0]; {
		case m.watch.acquireGoroutine(s.working.Load() == 0):
			s.working.Add(1)
			go m.work()
		case s.closed:
			m.end(kvpb.Error(shuttingDown()))
		default:
			return false
		}
	}
	s.waiting = nil
	return true
}

func (s *shared) send() {
	for _, c := range s.batch.take() {
		if s.ctx.Err() != nil {
			s.stream.Budget.Release(c.charged)
		} else if err := s.stream.Send(*c.encoded, c.charged); err != nil {
			s.end(err)
		}
		recycle(c.encoded)
	}
}

func (s *shared) signal() {
	select {
	case s.work <- struct{}{}:
	default:
	}
}

// receive handles the client's messages until there is an error.
func (s *shared) receive() error {
	var lastID uint64
	for {
		request, err := s.stream.Receive()
		if err != nil {
			return err
		}
		for _, c := range request.Controls {
			if c.Start == nil {
				s.control(c)
				continue
			}
			if c.Id <= lastID {
				return kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "a watch has the id %d, after %d: number the watches of a stream upwards from 1", c.Id, lastID)
			}
			lastID = c.Id
			if err := s.start(c.Id, c.Start); err != nil {
				return err
			}
		}
	}
}

// control applies a client's control message to the watch that it names. A message for a watch that has ended is
// ignored, because the client may not know of the end yet.
func (s *shared) control(c *kvpb.WatchControl) {
	s.mu.Lock()
	m := s.members[c.Id]
	s.mu.Unlock()
	switch {
	case m == nil:
	case c.Cancel:
		m.cancel()
	default:
		m.acknowledge(int64(c.ReadBytes))
	}
}

// start begins a watch, or tells the client why it is refused. It first waits for room in the stream's send buffer,
// so that refusals cannot pile up for a client that does not read.
func (s *shared) start(id uint64, r *kvpb.WatchRequest) error {
	if err := s.batch.awaitRoom(s.ctx); err != nil {
		return err
	}
	m, d := newMember(s, id, r)
	if d != nil {
		s.batch.add(&kvpb.WatchMessage{Id: id, End: d}, 0)
		s.signal()
		return nil
	}
	if !s.join(m) {
		m.end(kvpb.Error(shuttingDown()))
		return nil
	}
	s.schedule(m)
	return nil
}

func (s *shared) join(m *member) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.members[m.id] = m
	}
	return !s.closed
}

func (s *shared) leave(m *member) {
	s.mu.Lock()
	delete(s.members, m.id)
	s.mu.Unlock()
	s.signal()
}

// schedule asks the stream's goroutine to run an idle watch that has new work.
func (s *shared) schedule(m *member) {
	s.mu.Lock()
	s.ready = append(s.ready, m)
	first := len(s.ready) == 1
	s.mu.Unlock()
	if first {
		s.signal()
	}
}
