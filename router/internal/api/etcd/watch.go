package etcd

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// The limits and times of watches.
const (
	// memory.EtcdWatchBytes covers freeKeyBytes for a watch's keys, which count twice for the allocator's rounding.
	freeKeyBytes = 64
	// watchedRangeBytes is what a range takes in the indexes beyond a key.
	watchedRangeBytes = 512
	// compactedIDBytes is the memory of an element of watchStream.compacted.
	compactedIDBytes = 48
	// A full router ends a stream after it has waited roomPatience for room, and roomPatiencePerWatch for each watch of it.
	roomPatience, roomPatiencePerWatch = time.Second, time.Millisecond
	// eventPageRecords and eventPageBytes bound one read of changes.
	eventPageRecords = 1024
	eventPageBytes   = 1 << 20
	// maxMisses is how many changes of other keys a stream tests in a row, before it leaves a watch to the [search].
	maxMisses = eventPageRecords
	// One in searchStepsPerTurn steps of a [search] serves the watch that has waited longest, and not the lowest.
	searchStepsPerTurn = 8
	// maxOldReads bounds a router's concurrent reads for watches that are behind.
	maxOldReads    = 8
	oldReadTimeout = 5 * time.Second
	// A response ends with the revision that reaches eventResponseBytes, and is shorter while memory is scarce.
	eventResponseBytes = 512 << 10
	// watchRetryPause follows a read that has failed, or has found no memory.
	watchRetryPause = 100 * time.Millisecond
	// A follower reads changes at once, unless it has read more often than every followInterval for followBurst.
	followInterval = 4 * time.Millisecond
	followBurst    = 100 * time.Millisecond
	// Streams that require a leader end once a check, which runs every leaderInterval, has found none for leaderPatience.
	leaderInterval = 2 * time.Second
	leaderPatience = 3 * time.Second
	// quotaPatience is how long a new watch waits for the other routers to leave this one more of the quota of watches.
	// The watches of a dead router count for 3 s.
	quotaPatience = 4 * time.Second
	// While the recent events fill their budget, pages older than staleEvents go first.
	staleEvents = 10 * time.Second
	// streamPatience is how long the creation of a watch, or the renewal of a lease, is repeated.
	streamPatience = 10 * time.Second
)

// watchService serves etcd's service Watch.
//
// No event waits in a queue. A [follower] learns of its namespace's changes, puts them into [recentEvents], and marks
// the watches that select them. The goroutine of each [watchStream] then takes the events from there at its client's
// pace, or from the store if they are gone. So a slow client holds one response, and misses nothing. For the
// watches that are behind, one [search] finds the events.
type watchService struct{ server *Server }

// Watch serves one stream, until the client leaves. As in etcd, it outlives the end of the client's requests.
func (w watchService) Watch(wire pb.Watch_WatchServer) error {
	woken := make(chan struct{}, 1)
	ctx, sp, done, err := w.server.admit(wire.Context(), call{name: "watch", lasting: true, ofStream: true, recheck: func() { signal(woken) }})
	if errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
		return openLater("the user or its namespace is over a rate quota: send less, or raise the quota")
	} else if err != nil {
		return err
	}
	defer done()
	release, err := w.server.watches.openStream(ctx, sp.id.name)
	if err != nil {
		return err
	}
	defer release()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	s := &watchStream{
		server: w.server, space: sp, caller: guard.From(ctx), wire: wire, end: end, requiresLeader: requiresLeader(ctx),
		watches: map[int64]*watch{}, compacted: map[int64]bool{}, woken: woken, caughtUp: make(chan *delivery),
	}
	if err := s.serve(ctx); ctx.Err() == nil {
		return reopenAfter(err)
	}
	return reopenAfter(context.Cause(ctx))
}

func requiresLeader(ctx context.Context) bool {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(values) > 0 && values[0] == rpctypes.MetadataHasLeader
}

// watch is one watch of a [watchStream].
type watch struct {
	// These fields never change.
	stream *watchStream
	id     int64
	keys   watchedKeys
	place  place
	// floor is that of the time of its creation. Events up to there have no previous values.
	floor int64
	// start is the revision that the client has asked for, or zero. No notification of progress may have a lower one.
	start                                    int64
	noPut, noDelete, withPrevious, fragments bool

	// The follower's lock guards these fields.
	backlog
	// pending is set while the watch is in one of its stream's queues or in the [search], or is being served.
	pending, searching bool
	slots              [indexes]int32 // in its watchGroups

	// The stream's goroutine owns these fields.
	wantsProgress bool
	sentEvents    bool // since the last periodic notification was due
	owesEvents    bool // up to the revision of the stream's latest turn
	removed       bool
}

// backlog says where the events lie that a watch has yet to send: in [next, end).
type backlog struct {
	next, end core.Position
	// located is set if the watch is known to have an event at "next". Only then does its stream read from the store.
	located bool
	// compacted, if not zero, ends the watch. It is the first revision at which another watch can start.
	compacted int64
}

func (w *watch) filtersOut(c *change) bool {
	if c.Exists() {
		return w.noPut
	}
	return w.noDelete
}

func (w *watch) needsPrevious(c *change) bool {
	return w.withPrevious && c.Replaces() && c.At.Revision > w.floor
}

// watchHub has what the watches of a router share. It is safe for concurrent use.
type watchHub struct {
	recent   recentEvents
	count    budget.Shared // watches, by namespace
	buffers  budget.Shared // bytes of streams and of long keys
	oldReads chan struct{} // has one element for each read of a watch that is behind
	oldPages prometheus.Counter

	mu        sync.Mutex
	followers map[spaceID]*follower
}

func newWatchHub(c Config) *watchHub {
	h := &watchHub{
		recent: recentEvents{maxBytes: c.EventBytes}, count: budget.Shared{Max: int64(c.MaxWatches)},
		buffers: budget.Shared{Max: c.WatchBufferBytes}, oldReads: make(chan struct{}, maxOldReads), followers: map[spaceID]*follower{},
	}
	h.count.Join(c.Memory.EtcdWatches)
	h.buffers.Join(c.Memory.EtcdWatchBuffers)
	h.oldPages = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_router_etcd_watch_old_pages_total", Help: "Pages of events that slow or resumed watches of etcd's API have read from the stores.",
	})
	c.Metrics.MustRegister(h.oldPages, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_router_etcd_watches", Help: "Open watches of etcd's API.",
	}, func() float64 { return float64(h.count.Used()) }))
	return h
}

// join adds a stream to its namespace's follower. If there is none, it starts one at the given head.
func (h *watchHub) join(s *watchStream, at head) *follower {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := h.followers[s.space.id]
	if f == nil {
		f = startFollower(h, s.space, at)
		h.followers[s.space.id] = f
	}
	f.addStream(s)
	return f
}

// leave undoes join, and stops the follower after its last stream.
func (h *watchHub) leave(s *watchStream, f *follower) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f.removeStream(s) == 0 {
		delete(h.followers, s.space.id)
		f.stop()
		h.recent.forget(&f.events)
	}
}

// persist admits and runs one request of a stream, and repeats it during an outage or an overload. An error would end the
// stream, and after "too many requests" clients give up all its watches. The error is etcd's.
func (s *Server) persist(ctx context.Context, c call, run func(context.Context, *space) error) error {
	c.ofStream = true
	for began := time.Now(); ; {
		attempt, cancel := context.WithTimeout(ctx, leaderPatience)
		admitted, sp, done, err := s.admit(attempt, c)
		if err == nil {
			err = run(admitted, sp)
			done()
		}
		cancel()
		switch {
		case err == nil:
			return nil
		case !mayPass(err):
			return toEtcd(err)
		case sp != nil && requiresLeader(ctx) && time.Since(began) > leaderPatience/2 && sp.route().Leaderless:
			return rpctypes.ErrGRPCNoLeader
		case time.Since(began) > streamPatience:
			return rpctypes.ErrGRPCTimeout // Clients open another stream, perhaps at another router.
		case !pause(ctx, watchRetryPause):
			return context.Cause(ctx)
		}
	}
}

// mayPass reports whether waiting can cure an error.
func mayPass(err error) bool {
	switch status.Code(toEtcd(err)) {
	case codes.Unavailable, codes.ResourceExhausted, codes.DeadlineExceeded:
		return true
	default:
		return false
	}
}

// pause returns false if the context ends first.
func pause(ctx context.Context, length time.Duration) bool {
	timer := time.NewTimer(length)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
