package resp

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Feed streams the changes of all keys, without their values, to the callback. It returns when ctx ends, or when it
// may have missed a change. An error with REASON_UNIMPLEMENTED means that the feature level is too low.
//
// All calls of the callback come from one goroutine. The first call, which may be empty, marks the start of the
// stream: every change that commits after it is delivered.
type Feed func(ctx context.Context, send func([]*kvpb.Change)) error

func noFeed(context.Context, func([]*kvpb.Change)) error {
	return kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED, "this server has no change feed")
}

// follower receives the stream of all key changes (the Feed) while any connection of this router needs it. It passes
// the changes on to CLIENT TRACKING and to the subscribers of keyspace events. It is unrelated to a Raft follower.
//
// Changes that happen while the stream is down are never delivered. Clients must learn of this gap. So tracking
// clients are told to flush their caches, and subscribers are disconnected. The follower does both when the stream
// fails, and again when it resumes.
type follower struct {
	server        *Server
	interruptions atomic.Int64

	mu    sync.Mutex
	users int
	// run is the state of the latest feed. The field stays set after that feed has been stopped.
	run *feedRun
	// listeners maps each subscriber of keyspace events to its namespace. Each subscriber keeps the feed running.
	listeners map[*conn]string
	// listening counts the subscribers of keyspace events in each namespace. It is copied on write, so a reader may
	// keep using the map after unlocking f.mu.
	listening map[string]int
}

// feedRun is the state of the stream of key changes during one period of use. The period starts when a first
// connection needs the stream, and ends when none does. follower.mu guards the fields.
type feedRun struct {
	cancel func()
	began  time.Time
	ended  chan struct{}

	following bool
	err       error         // why the stream of key changes last failed; nil while it works
	changed   chan struct{} // closed and replaced whenever the stream of key changes starts or fails
}

// acquire keeps the feed running until f.release is called. It starts the feed if necessary.
func (f *follower) acquire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users++
	if f.users > 1 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	previous := f.run
	r := &feedRun{cancel: cancel, began: time.Now(), ended: make(chan struct{}), changed: make(chan struct{})}
	f.run = r
	go func() {
		defer close(r.ended)
		if previous != nil {
			// Wait until the previous stream has ended. If two streams ran at once, events would be sent twice.
			<-previous.ended
		}
		var ticking sync.WaitGroup
		ticking.Go(func() { f.tick(ctx) })
		f.follow(ctx, r)
		ticking.Wait()
	}()
}

func (f *follower) release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users--
	if f.users == 0 {
		f.run.cancel()
	}
}

func (f *follower) follow(ctx context.Context, r *feedRun) {
	s := f.server
	for pause := minFeedPause; ctx.Err() == nil; pause = min(2*pause, maxFeedPause) {
		started := false
		err := s.config.Feed(ctx, func(changes []*kvpb.Change) {
			if !started {
				started = true
				f.setState(r, nil)
			}
			s.tracking.Apply(changes)
			s.publishEvents(changes)
		})
		if started {
			pause = minFeedPause
		}
		if ctx.Err() != nil {
			break
		}
		if f.setState(r, err) {
			f.warn(err)
		}
		wait(ctx, pause)
	}
	s.tracking.SetCurrent(false)
}

// setState records the state of the stream. A nil err means that the stream has started, and any other err means that
// it has failed. The result is true only for the first failure of a series.
func (f *follower) setState(r *feedRun, err error) (first bool) {
	following := err == nil
	f.server.tracking.SetCurrent(following)
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.following && !following {
		f.interruptions.Add(1)
	}
	if r.following != following && r == f.run {
		f.disconnectListeners(func(string) bool { return true })
	}
	first = !following && r.err == nil
	r.following, r.err = following, err
	close(r.changed)
	r.changed = make(chan struct{})
	return first
}

func (f *follower) warn(err error) {
	unneeded := unsupported(err) && !f.server.events.classes().enabled()
	if !unneeded && kvpb.DetailOf(err).GetReason() != kvpb.Reason_REASON_SHUTTING_DOWN {
		f.server.config.Log.Warn("cannot follow the changes of keys; Redis clients cache nothing and get no keyspace events for now", "cause", err)
	}
}

func unsupported(err error) bool {
	return kvpb.DetailOf(err).GetReason() == kvpb.Reason_REASON_UNIMPLEMENTED
}

// disconnectListeners closes the connections that subscribe to keyspace events in the affected namespaces. The
// protocol has no other way to report missed events. Namespaces whose events are off are spared, because nothing was
// missed there. The caller holds f.mu.
func (f *follower) disconnectListeners(affected func(namespace string) bool) {
	for c, namespace := range f.listeners {
		if affected(namespace) && f.server.eventClassesOf(namespace).enabled() {
			c.Kill()
		}
	}
}

func (f *follower) tick(ctx context.Context) {
	for wait(ctx, feedTick); ctx.Err() == nil; wait(ctx, feedTick) {
		f.server.tracking.RepeatFlush()
		f.server.syncEventsOf(slices.Collect(maps.Keys(f.listeningNamespaces()))...)
	}
}

var errFeedLate = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "not every shard has answered yet: try again")

// await waits until the stream is running, or returns the reason why it is not. The caller must have called f.acquire.
// If "needed" is false, await waits only for the first attempt to start the stream.
func (f *follower) await(ctx context.Context, needed bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.awaitLocked(ctx, needed)
}

// awaitLocked waits until the stream is running, or returns the reason why it is not. If "needed" is false, it waits
// only for the first attempt to start the stream. The caller holds f.mu, which is released during the wait.
func (f *follower) awaitLocked(ctx context.Context, needed bool) error {
	r := f.run
	deadline := r.began.Add(feedStartTime)
	if needed {
		deadline = time.Now().Add(feedWaitTime)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for !r.following {
		switch {
		case r.err != nil && (!needed || unsupported(r.err) || ctx.Err() != nil):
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
// If events are enabled but the stream does not start, addListener fails. The exception is a cluster whose feature
// level is too low for events. SUBSCRIBE must still work in such a cluster.
func (f *follower) addListener(c *conn) error {
	f.acquire()
	needed := f.server.eventClassesOf(c.namespace.Name).enabled()
	f.mu.Lock()
	err := f.awaitLocked(c.clientCtx, needed)
	if !needed || unsupported(err) {
		err = nil
	}
	if err == nil {
		f.listeners[c] = c.namespace.Name
		f.countListener(c.namespace.Name, 1)
	}
	f.mu.Unlock()
	if err != nil {
		f.release()
	}
	return err
}

func (f *follower) removeListener(c *conn) {
	f.mu.Lock()
	f.countListener(f.listeners[c], -1)
	delete(f.listeners, c)
	f.mu.Unlock()
	f.release()
}

// countListener adjusts the number of a namespace's subscribers of keyspace events. It changes a copy of the map,
// because other goroutines read the old map without the lock. The caller holds f.mu.
func (f *follower) countListener(namespace string, change int) {
	f.listening = maps.Clone(f.listening)
	f.listening[namespace] += change
	if f.listening[namespace] == 0 {
		delete(f.listening, namespace)
	}
}

// listeningNamespaces returns the number of subscribers of keyspace events in each namespace. The map must not be
// changed.
func (f *follower) listeningNamespaces() map[string]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.listening
}

// reportGap disconnects the subscribers of keyspace events in the affected namespaces, so that they learn that events
// were missed.
func (f *follower) reportGap(affected func(namespace string) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disconnectListeners(affected)
}

func (f *follower) countListeners() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int64(len(f.listeners))
}

// failing returns 1 if connections need the change feed and the feed has failed, and otherwise 0.
func (f *follower) failing() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.users > 0 && f.run.err != nil {
		return 1
	}
	return 0
}
