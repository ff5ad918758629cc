package watch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// member is a watch on a shared stream. At any time it is in one of three conditions:
//   - It is parked: idle, and without a goroutine. The next notification schedules it.
//   - It is scheduled: queued for the stream's goroutine.
//   - It is being run by exactly one owner: the stream's goroutine, or a goroutine of its own.
type member struct {
	stream *shared
	watch  *watch
	id     uint64
	cancel context.CancelFunc
	state  atomic.Uint32
	// unread counts the bytes that were sent and that the client has not acknowledged.
	unread       atomic.Int64
	acknowledged chan struct{}

	// Only the member's current owner uses the following fields.
	onStream bool // the owner is the stream's goroutine, which must not wait
	inState  bool
}

// These are the states of a member. The state is one atomic word, so that a goroutine can mark the member as idle
// (parked) and give up its ownership in a single operation.
const (
	running  = iota
	notified // queued for the stream's goroutine, or running and due to look for work again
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
	m.id, m.cancel, m.acknowledged = id, cancel, make(chan struct{}, 1)
	return m, nil
}

func (m *member) begin(r *kvpb.WatchRequest) {
	if err := m.watch.start(r); err != nil {
		m.end(err)
		return
	}
	m.work()
}

// work runs the watch on its own goroutine, where it may block, until the watch is idle.
func (m *member) work() {
	if err := m.watch.turns(); err != nil {
		m.end(err)
		return
	}
	m.park()
}

// resume runs a woken watch on the stream's goroutine. If only a few small changes are due, it sends them at once.
// For any other work it starts a goroutine.
func (m *member) resume(now time.Time) {
	w := m.watch
	m.unpark()
	var due delivery
	small := false
	if m.unread.Load() < kvpb.WatchWindowBytes {
		due, small = w.takeSmall(now)
	}
	if !small {
		go m.work()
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

// unpark marks the member as running. That clears any earlier notification, which the caller is about to handle.
func (m *member) unpark() { m.state.Store(running) }

// park marks the member as idle, which ends the caller's ownership. If the member was notified meanwhile, it is
// queued for the stream's goroutine instead.
func (m *member) park() {
	if !m.state.CompareAndSwap(running, parked) {
		m.stream.schedule(m)
	}
}

// wake marks the member as notified. If the member was idle (parked), wake schedules it and returns true. The caller
// then has no goroutine to wake.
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

// send implements Sink.Send for a watch on a shared stream.
func (m *member) send(r *kvpb.WatchResponse, charged int) error {
	m.inState = (m.inState || r.StateBegins) && !r.StateComplete
	s := m.stream
	if !m.onStream {
		if err := m.awaitRoom(); err != nil {
			s.stream.Budget.Release(charged)
			return err
		}
		defer s.signal()
	}
	m.unread.Add(int64(r.SizeVT()))
	s.batch.add(&kvpb.WatchMessage{Id: m.id, Response: r}, charged)
	return nil
}

// awaitRoom waits until the client has read enough of this watch's messages, and the stream's batch has room. While
// the initial state is sent the wait has a timeout, because the watch holds one of the router's scan slots. A router
// that stops does not wait for a slow watch.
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
	return m.stream.batch.awaitRoom(ctx)
}

func (m *member) acknowledge(bytes int64) {
	m.unread.Add(-bytes)
	select {
	case m.acknowledged <- struct{}{}:
	default:
	}
}

// UnreadState returns the error for a watch whose client has read none of the initial state within the timeout.
func UnreadState(timeout time.Duration) error {
	return kvpb.Errorf(kvpb.Reason_REASON_BUSY, "watch canceled because the client read none of the state for %v: watch again", timeout)
}
