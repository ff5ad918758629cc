package watch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// member is one of many watches that share a gRPC stream. It is always in one of three states:
//   - Parked: it is idle, and has no goroutine. New work makes it scheduled.
//   - Scheduled: it is queued to be run by the stream's goroutine.
//   - Running: exactly one goroutine runs it, either the stream's or one of its own.
type member struct {
	stream *shared
	watch  *watch
	id     uint64
	cancel context.CancelFunc
	state  atomic.Uint32
	// unread counts the bytes that were sent and that the client has not acknowledged.
	unread       atomic.Int64
	acknowledged chan struct{}

	// Only the goroutine that currently runs this watch uses the following fields.
	onStream bool // the watch runs on the goroutine that serves the whole stream, and so must not block
	inState  bool
	request  *kvpb.WatchRequest // nil once the watch has started
}

// These are the states of a watch that shares a gRPC stream with other watches. A parked watch is idle and has no
// goroutine. The state is one atomic value, so a watch can check for new work and become idle in a single
// compare-and-swap.
const (
	running  = iota
	notified // there is new work: the watch is queued to run, or must run again before it becomes idle
	parked
)

func newMember(s *shared, id uint64, r *kvpb.WatchRequest) (*member, *kvpb.ErrorDetail) {
	ctx, cancel := context.WithCancel(s.ctx)
	w, d := s.hub.open(ctx, r, Sink{Budget: s.stream.Budget, Copies: 1}, s)
	if d != nil {
		cancel()
		return nil, d
	}
	m := &w.member
	m.id, m.request, m.cancel, m.acknowledged = id, r, cancel, make(chan struct{}, 1)
	return m, nil
}

// work runs the watch on its own goroutine, where it may block, until the watch is idle.
func (m *member) work() {
	w, s, r := m.watch, m.stream, m.request
	m.request = nil
	var err error
	if r != nil {
		err = w.start(r)
	}
	if err == nil {
		err = w.turns()
	}
	w.releaseGoroutine()
	s.working.Add(-1)
	if err != nil {
		m.end(err)
		return
	}
	m.park()
	s.signal() // Other watches may wait for the memory.
}

// resume runs an idle watch that has received new work. It is called on the goroutine that serves all watches of the
// gRPC stream, and must not hold that goroutine up. So it sends only a few small changes directly, and asks for a
// goroutine for any other work.
func (m *member) resume(now time.Time) {
	w := m.watch
	m.unpark()
	var due delivery
	small := false
	if m.request == nil && m.unread.Load() < kvpb.WatchWindowBytes {
		due, small = w.takeSmall(now)
	}
	if !small {
		m.stream.waiting = append(m.stream.waiting, m)
		return
	}
	m.onStream = true
	err := w.deliver(due)
	m.onStream = false
	if err != nil {
		m.end(err)
		return
	}
	m.park()
}

// unpark marks the watch as running. That discards any pending wake-up, so the caller must look for work afterwards.
func (m *member) unpark() { m.state.Store(running) }

// park marks the watch as idle. If new work has arrived while the watch was running, park schedules it to run again
// instead. Either way, the calling goroutine must no longer use the watch.
func (m *member) park() {
	if !m.state.CompareAndSwap(running, parked) {
		m.stream.schedule(m)
	}
}

// wake records that the watch has new work. If the watch was idle, wake schedules it to run, and returns true.
//
// If the result is false, a goroutine may already be running the watch. That goroutine may be blocked, so the caller
// must signal it.
func (m *member) wake() bool {
	wasParked := m.state.Swap(notified) == parked
	if wasParked {
		m.stream.schedule(m)
	}
	return wasParked
}

func (m *member) end(err error) {
	if d := kvpb.DetailOf(m.watch.close(err)); d != nil {
		m.stream.batch.add(&kvpb.WatchMessage{Id: m.id, End: d}, 0)
	}
	m.cancel()
	m.stream.leave(m)
}

// send adds a watch's message to the send buffer of the stream. It implements Sink.Send.
func (m *member) send(r *kvpb.WatchResponse, charged int) error {
	m.inState = (m.inState || r.StateBegins) && !r.StateComplete
	s := m.stream
	if !m.onStream {
		if err := m.awaitRoom(); err != nil {
			s.stream.Budget.Release(charged)
			return err
		}
		defer s.signal()
		defer func() { <-s.senders }()
	}
	m.unread.Add(int64(r.SizeVT()))
	s.batch.add(&kvpb.WatchMessage{Id: m.id, Response: r}, charged)
	return nil
}

// awaitRoom waits until the watch may send another message. The client must have acknowledged enough earlier
// messages, and the stream's send buffer must have room. If the router shuts down, the wait for acknowledgements ends
// with an error. After a success, the caller must remove its entry from shared.senders.
//
// A timeout applies only while a new watch is scanning and sending the existing records. A router allows only a few
// scans at once, so a stalled client must not keep one open forever.
func (m *member) awaitRoom() error {
	ctx := m.watch.ctx
	if timeout := m.stream.stream.StateTimeout; m.inState {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, UnreadState(timeout))
		defer cancel()
	}
	for m.unread.Load() >= kvpb.WatchWindowBytes {
		select {
		case <-m.acknowledged:
		case <-m.stream.hub.running.Done():
			return kvpb.Error(shuttingDown())
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	select {
	case m.stream.senders <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	err := m.stream.batch.awaitRoom(ctx)
	if err != nil {
		<-m.stream.senders
	}
	return err
}

func (m *member) acknowledge(bytes int64) {
	m.unread.Add(-bytes)
	select {
	case m.acknowledged <- struct{}{}:
	default:
	}
}

// UnreadState returns the error for a client that has asked a watch to send the existing records first, but has read
// none of them within the timeout.
func UnreadState(timeout time.Duration) error {
	return kvpb.Errorf(kvpb.Reason_REASON_BUSY, "watch canceled because the client read none of the state for %v: watch again", timeout)
}
