package store

import (
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
)

// replyBudget bounds the memory of replies, from before they are built until they are sent.
//
// A request of a few bytes can have a reply of megabytes, and only the data shows which one does. So
// a request takes *room* as it learns what it needs:
//
//   - A read takes it while a reader builds its reply (replies_room.go). Without room it drops what it
//     has, waits in the queue, and starts over with the room that it has asked for.
//   - A write takes it before it is proposed (replies_writes.go). Nothing in the log waits or is
//     refused, so the budget changes no outcome on any replica.
//   - A response keeps room for its size until it is sent. That is never refused, because a write has
//     taken effect by then. It can overdraw the budget if the data has grown since the proposal.
//
// A quarter of the budget is for modest replies. They need the queue only when that part is full, and
// so pass any number of large ones.
//
// Invariants:
//
//   - A waiting request holds no room, so those that hold some can always finish.
//   - The queue is served in order, and a newcomer takes no room of the large part while others wait.
//   - A request that needs more than the large part gets all of it, and so runs alone.
type replyBudget struct {
	modest   budget.Budget
	maxLarge int
	// maxQueuedBytes keeps waiting requests from filling their shard's share of unanswered ones.
	maxQueuedBytes int64
	sizes          opSizes
	refusals       prometheus.Counter

	mu          sync.Mutex
	large       int // bytes in use
	queue       []*Request
	queuedBytes int64
	closed      bool
}

func newReplyBudget(c *Config) *replyBudget {
	b := &replyBudget{
		modest: budget.Budget{Max: c.ReplyBytes / 4}, maxLarge: int(c.ReplyBytes - c.ReplyBytes/4),
		maxQueuedBytes: c.MaxShardBytes / 2,
	}
	f := promauto.With(c.Metrics)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_reply_bytes", Help: "Memory reserved for replies that are being built or await sending.",
	}, func() float64 { return float64(b.used()) })
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_reply_waiters", Help: "Requests that wait for memory for their replies.",
	}, func() float64 { return float64(b.waiters()) })
	b.refusals = f.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_store_reply_refusals_total", Help: "Requests refused with BUSY for lack of memory for their replies.",
	})
	return b
}

// tryGrow raises the room of a request to so many bytes, if they are free.
func (b *replyBudget) tryGrow(r *room, bytes int) bool {
	if r.large == 0 && bytes <= modestReplyBytes && b.modest.TryAcquire(bytes-r.modest) {
		r.modest = bytes
		return true
	}
	return b.tryGrowLarge(r, min(bytes, b.maxLarge), b.maxLarge)
}

// tryGrowLarge moves the room into the large part, unless that would then exceed the limit.
func (b *replyBudget) tryGrowLarge(r *room, bytes, limit int) bool {
	if bytes <= r.large {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.large == 0 && len(b.queue) > 0 || b.large-r.large+bytes > limit {
		return false
	}
	b.large += bytes - r.large
	b.modest.Release(r.modest)
	r.modest, r.large = 0, bytes
	return true
}

// resize sets the room of a request, even beyond the budget.
func (b *replyBudget) resize(r *room, bytes int) {
	modest, large := bytes, 0
	if r.large > 0 || bytes > modestReplyBytes {
		modest, large = 0, bytes
	}
	b.modest.Release(r.modest - modest)
	change := large - r.large
	r.modest, r.large = modest, large
	if change == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.large += change
	b.grant()
}

// wait queues a request for the room that it wants, or refuses it. A read keeps its view.
func (b *replyBudget) wait(r *Request) {
	if r.room.untilMs == 0 {
		now := r.store.config.Raft.Elapsed()
		r.room.untilMs = now + maxRoomWaitMs
		if r.deadline > now {
			r.room.untilMs = min(r.room.untilMs, now+(r.deadline-now)/2)
		}
	}
	if !b.enqueue(r) {
		b.refuse(r, roomRetryMs)
	}
}

// enqueue exchanges the room of a request for a place. One that had too little has had its turn, and
// so comes first.
func (b *replyBudget) enqueue(r *Request) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.queuedBytes >= b.maxQueuedBytes {
		return false
	}
	at := len(b.queue)
	if r.room.large > 0 {
		at = 0
	}
	b.modest.Release(r.room.modest)
	b.large -= r.room.large
	r.room.modest, r.room.large = 0, 0
	b.queue = slices.Insert(b.queue, at, r)
	b.queuedBytes += r.queuedBytes()
	b.grant()
	return true
}

// queuedBytes includes the pages of watches, which do not count as unanswered requests.
func (r *Request) queuedBytes() int64 { return max(r.bytes, requestOverhead) }

// grant resumes the first requests, as far as their room is free. It requires mu.
func (b *replyBudget) grant() {
	for len(b.queue) > 0 {
		r := b.queue[0]
		bytes := min(r.room.wanted, b.maxLarge)
		if b.large+bytes > b.maxLarge {
			return
		}
		b.queue[0] = nil
		b.queue = b.queue[1:]
		b.queuedBytes -= r.queuedBytes()
		b.large += bytes
		r.room.large = bytes
		r.resume()
	}
}

// resume passes a request that has its room to the loop that goes on with it.
func (r *Request) resume() {
	if r.isRead() {
		r.store.readers.jobs.post(r)
		return
	}
	r.store.workerOf(r.shard()).inbox.post(writeHasRoom{r})
}

// expire refuses the requests that have waited long enough. It runs at each tick.
func (b *replyBudget) expire(nowMs uint64) {
	for _, r := range b.remove(func(r *Request) bool { return r.room.untilMs <= nowMs }) {
		if r.isOfLongCall() {
			b.refuse(r, roomRetryMs)
		} else {
			b.refuse(r, kvpb.ShedRetryMs)
		}
	}
}

// isOfLongCall reports whether the request is a step of a scan, a watch or a backup. Its router
// repeats it, because the client would have to repeat much more.
func (r *Request) isOfLongCall() bool {
	switch request.KindOf(r.Call) {
	case request.ScanPage, request.FeedPage, request.PinPage, request.PinGet:
		return true
	default:
		code := collection.CodeOf(r.Call.GetGet().GetOp())
		return code == collection.Dump || code == collection.DumpStretches
	}
}

// close refuses all waiting requests, and those that come later.
func (b *replyBudget) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	for _, r := range b.remove(func(*Request) bool { return true }) {
		r.releaseView()
		r.refuse(r.store.shuttingDown(r.shard()))
	}
}

func (b *replyBudget) remove(matches func(*Request) bool) (removed []*Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = slices.DeleteFunc(b.queue, func(r *Request) bool {
		if !matches(r) {
			return false
		}
		removed = append(removed, r)
		b.queuedBytes -= r.queuedBytes()
		return true
	})
	b.grant()
	return removed
}

func (b *replyBudget) refuse(r *Request, retryMs uint32) {
	c := &r.store.config
	b.refusals.Inc()
	r.store.load.overloads.Add(1)
	r.releaseView()
	r.refuse(busy(r.shard(), retryMs, "large replies fill the %d MiB that store %v has for them: read less at once, or raise its --memory",
		c.ReplyBytes>>20, c.Store))
}

func (b *replyBudget) used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return int64(b.large) + b.modest.Used()
}

func (b *replyBudget) waiters() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue)
}
