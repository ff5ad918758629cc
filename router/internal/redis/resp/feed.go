package resp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/tracking"
)

// Feed streams the changes of one namespace's keys, without their values, to the callback. It returns when ctx ends, or
// when it may have missed a change.
//
// All calls of the callback come from one goroutine. The first call, which may be empty, marks the start of the
// stream: every change that commits after it is delivered.
type Feed func(ctx context.Context, n keyspace.Namespace, send func([]*kvpb.Change)) error

func noFeed(context.Context, keyspace.Namespace, func([]*kvpb.Change)) error {
	return kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED, "this server has no change feed")
}

// follower receives a namespace's stream of key changes (the Feed) while any connection of this router needs it. It
// passes the changes on to CLIENT TRACKING and to the subscribers of keyspace events. It is unrelated to a Raft follower.
//
// Changes that happen while a stream is down are never delivered. The namespace's clients must learn of this gap. So
// tracking clients are told to flush their caches, and subscribers are disconnected. The follower does both when the
// stream fails, and again when it resumes.
type follower struct {
	server        *Server
	interruptions atomic.Int64

	mu sync.Mutex
	// runs has the latest run of each namespace, until its goroutine ends. A namespace that is spread gets another run,
	// because its keys get another prefix.
	runs map[keyspace.Namespace]*feedRun
	// stopTicking ends follower.tick, which runs while "runs" is not empty.
	stopTicking func()
}

// feedRun is the state of a namespace's stream of key changes during one period of use. The period starts when a first
// connection needs the stream, and ends when none does.
type feedRun struct {
	namespace keyspace.Namespace
	cancel    func()
	began     time.Time
	ended     chan struct{}
	tracked   tracking.Stream

	// follower.mu guards the following fields.
	users     int
	listeners map[*conn]struct{} // the subscribers of keyspace events, each of which is one of the users
	following bool
	err       error         // why the stream of key changes last failed; nil while it works
	changed   chan struct{} // closed and replaced whenever the stream of key changes starts or fails
}

// acquire keeps the feed of a namespace running until f.release is called. It starts the feed if necessary.
func (f *follower) acquire(n keyspace.Namespace) *feedRun {
	f.mu.Lock()
	defer f.mu.Unlock()
	previous := f.runs[n]
	if previous != nil && previous.users > 0 {
		previous.users++
		return previous
	}
	if len(f.runs) == 0 {
		ticking, stop := context.WithCancel(context.Background())
		f.runs, f.stopTicking = map[keyspace.Namespace]*feedRun{}, stop
		go f.tick(ticking)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &feedRun{
		namespace: n, cancel: cancel, began: time.Now(), ended: make(chan struct{}),
		users: 1, listeners: map[*conn]struct{}{}, changed: make(chan struct{}),
	}
	f.runs[n] = r
	go func() {
		defer f.forget(r)
		if previous != nil {
			// Wait until the previous stream has ended. If two streams ran at once, events could be sent out of order.
			<-previous.ended
		}
		f.follow(ctx, r)
	}()
	return r
}

func (f *follower) release(r *feedRun) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r.users--
	if r.users == 0 {
		r.cancel()
	}
}

func (f *follower) forget(r *feedRun) {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(r.ended)
	if f.runs[r.namespace] == r {
		delete(f.runs, r.namespace)
	}
	if len(f.runs) == 0 {
		f.stopTicking()
	}
}

func (f *follower) follow(ctx context.Context, r *feedRun) {
	s := f.server
	for pause := minFeedPause; ctx.Err() == nil; pause = min(2*pause, maxFeedPause) {
		started := false
		err := s.config.Feed(ctx, r.namespace, func(changes []*kvpb.Change) {
			if !started {
				started = true
				f.setState(r, nil)
			}
			s.tracking.Apply(changes)
			if f.hasListeners(r) {
				s.publishEvents(r.namespace, changes)
			}
		})
		if started {
			pause = minFeedPause
		}
		if ctx.Err() != nil {
			break
		}
		if f.setState(r, err) {
			f.warn(r, err)
		}
		wait(ctx, pause)
	}
}

// setState records the state of the stream. A nil err means that the stream has started, and any other err means that
// it has failed. The result is true only for the first failure of a series.
func (f *follower) setState(r *feedRun, err error) (first bool) {
	following := err == nil
	f.server.tracking.SetCurrent(&r.tracked, following)
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.following && !following {
		f.interruptions.Add(1)
	}
	if r.following != following {
		f.disconnectListeners(r)
	}
	first = !following && r.err == nil
	r.following, r.err = following, err
	close(r.changed)
	r.changed = make(chan struct{})
	return first
}

func (f *follower) warn(r *feedRun, err error) {
	if kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_SHUTTING_DOWN {
		f.server.config.Log.Warn("cannot follow the changes of keys; Redis clients cache nothing and get no keyspace events for now",
			"namespace", r.namespace.Name, "cause", err)
	}
}

// disconnectListeners closes the connections that subscribe to a namespace's keyspace events. The protocol has no other
// way to report missed events. They are spared if the events are off, because nothing was missed then. The caller holds
// f.mu.
func (f *follower) disconnectListeners(r *feedRun) {
	if f.server.eventClassesOf(r.namespace.Name).enabled() {
		for c := range r.listeners {
			c.Kill()
		}
	}
}

func (f *follower) tick(ctx context.Context) {
	for wait(ctx, feedTick); ctx.Err() == nil; wait(ctx, feedTick) {
		f.server.tracking.RepeatFlush()
	}
}

var errFeedLate = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "not every shard has answered yet: try again")

// await waits for the first attempt to start an acquired stream.
func (f *follower) await(ctx context.Context, r *feedRun) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_ = f.awaitLocked(ctx, r, false) // the follower logs a failure, and tries again
}

// awaitLocked waits until the stream is running, or returns the reason why it is not. If "needed" is false, it waits
// only for the first attempt to start the stream. The caller holds f.mu, which is released during the wait.
func (f *follower) awaitLocked(ctx context.Context, r *feedRun, needed bool) error {
	deadline := r.began.Add(feedStartTime)
	if needed {
		deadline = time.Now().Add(feedWaitTime)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for !r.following {
		switch {
		case r.err != nil && (!needed || ctx.Err() != nil):
			return r.err
		case ctx.Err() != nil:
			return errFeedLate
		}
		changed := r.changed
		f.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		f.mu.Lock()
	}
	return nil
}

// addListener registers a connection for keyspace events. From then on, the connection is closed if it may have
// missed an event.
//
// If events are enabled but the stream does not start, addListener fails.
func (f *follower) addListener(c *conn) (*feedRun, error) {
	r := f.acquire(c.namespace.Namespace.Namespace)
	needed := f.server.eventClassesOf(c.namespace.Name).enabled()
	f.mu.Lock()
	err := f.awaitLocked(c.clientCtx, r, needed)
	if !needed {
		err = nil
	}
	if err == nil {
		r.listeners[c] = struct{}{}
	}
	f.mu.Unlock()
	if err != nil {
		f.release(r)
		return nil, err
	}
	return r, nil
}

func (f *follower) removeListener(r *feedRun, c *conn) {
	f.mu.Lock()
	delete(r.listeners, c)
	f.mu.Unlock()
	f.release(r)
}

func (f *follower) hasListeners(r *feedRun) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(r.listeners) > 0
}

// reportGap disconnects the subscribers of keyspace events in the affected namespaces, so that they learn that events
// were missed.
func (f *follower) reportGap(affected func(namespace string) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n, r := range f.runs {
		if affected(n.Name) {
			f.disconnectListeners(r)
		}
	}
}

func (f *follower) countListeners() (count int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.runs {
		count += int64(len(r.listeners))
	}
	return count
}

// failing returns 1 if connections need a feed that has failed, and otherwise 0.
func (f *follower) failing() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.runs {
		if r.users > 0 && r.err != nil {
			return 1
		}
	}
	return 0
}
