package store

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
)

// replyBudget bounds the memory of a store's replies, from before they are built until they are sent.
//
// A request of a few bytes can have a reply of megabytes. The size is not known until the data is read. So each
// request has a reservation, which grows as the request learns what it needs:
//
//   - A read reserves memory while a reader builds its reply (replies_reservation.go). If the budget is full, the
//     read drops its partial reply, waits in the queue, and starts over with the reservation that it has asked for.
//   - A write reserves memory before it is proposed (replies_writes.go). An entry in the log never waits and is never
//     refused, so the budget changes no outcome on any replica.
//   - A finished response reserves its actual size until it is sent. This reservation always succeeds, because a
//     write has already taken effect by then. It can overdraw the budget if the data has grown since the proposal.
//
// The budget has two pools: a quarter for small replies, and the rest for large ones. A small reply queues only if
// its own pool is full, so it normally does not wait behind large replies. The last eighth of that pool is for replies of
// up to budget.FreeBytes.
//
// Invariants:
//
//   - A waiting request has no reservation, so the requests that have one can always finish.
//   - Tenants take turns in the queue, and a new request reserves nothing in the large pool while others wait.
//   - A request that needs more than the large pool gets all of it, and so runs alone.
//
// It is safe for concurrent use.
type replyBudget struct {
	// small is the pool for reservations of up to smallReplyBytes. It needs no lock.
	small budget.Budget
	// maxLarge is the size of the pool for large replies, in bytes.
	maxLarge int
	// maxQueuedBytes limits the total size of the requests that wait for memory. Without it, they could use up their
	// shard's limit on unanswered requests, and so keep all other requests out.
	maxQueuedBytes int64
	sizes          opSizes
	held           heldReplies
	refusals       prometheus.Counter

	// mu guards the fields below.
	mu sync.Mutex
	// large is the number of bytes that are reserved in the memory pool for large replies.
	large int
	// queue has the requests that wait for a reservation, and queuedBytes is their total size.
	queue       work.Queue[*Request]
	queuedBytes int64
	// closed says that the store is stopping, so no request may wait.
	closed bool
}

func newReplyBudget(c *Config) *replyBudget {
	b := &replyBudget{
		small: budget.Budget{Max: c.ReplyBytes / 4}, maxLarge: int(c.ReplyBytes - c.ReplyBytes/4),
		maxQueuedBytes: c.MaxShardBytes / 2,
	}
	b.held = heldReplies{budget: b, byID: map[int64]*heldReply{}}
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

// tryGrow enlarges a request's memory reservation to the given size, and reports whether enough memory was free. It
// prefers the pool for small replies to the pool for large ones.
func (b *replyBudget) tryGrow(r *replyReservation, bytes int) bool {
	if r.local && bytes > largeValueBytes {
		return false
	}
	if r.large == 0 && b.tryGrowSmall(r, bytes) {
		r.small = bytes
		return true
	}
	return !r.local && b.tryGrowLarge(r, min(bytes, b.maxLarge), b.maxLarge)
}

func (b *replyBudget) tryGrowSmall(r *replyReservation, bytes int) bool {
	if bytes <= budget.FreeBytes {
		return b.small.TryAcquire(bytes - r.small)
	}
	return bytes <= smallReplyBytes && b.small.TryAcquireSparing(bytes-r.small)
}

// tryGrowLarge enlarges a reservation in the pool for large replies to the given size. It fails if the pool's usage
// would then exceed the given limit. It also fails if other requests are waiting and the reservation has no memory in
// this pool yet.
func (b *replyBudget) tryGrowLarge(r *replyReservation, bytes, limit int) bool {
	if bytes <= r.large {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if (r.large == 0 && b.queue.Len() > 0) || b.large-r.large+bytes > limit {
		return false
	}
	b.large += bytes - r.large
	b.small.Release(r.small)
	r.small, r.large = 0, bytes
	return true
}

// resize sets a reservation to the given size, even if that exceeds the store's memory for replies. Any memory that
// becomes free goes to waiting requests.
func (b *replyBudget) resize(r *replyReservation, bytes int) {
	small, large := bytes, 0
	if r.large > 0 || bytes > smallReplyBytes {
		small, large = 0, bytes
	}
	b.small.Release(r.small - small)
	change := large - r.large
	r.small, r.large = small, large
	if change == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.large += change
	b.grant()
}

// wait queues a request until the memory that it needs for its reply is free. It refuses the request if the queue is
// full. A read keeps its view of the engine while it waits.
func (b *replyBudget) wait(r *Request) {
	now := r.store.config.Raft.Elapsed()
	r.queuedMs = now
	if r.reservation.untilMs == 0 {
		r.reservation.untilMs = now + maxReservationWaitMs
		if r.deadline > now {
			r.reservation.untilMs = min(r.reservation.untilMs, now+(r.deadline-now)/2)
		}
	}
	if !b.enqueue(r) {
		b.refuse(r, reservationRetryMs)
	}
}

// enqueue releases the memory that a request has reserved, and queues the request to wait for more. It fails if the
// queue is full or closed. A request that already held memory in the pool for large replies goes ahead of its
// tenant's others, so that it does not lose its place.
func (b *replyBudget) enqueue(r *Request) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || !b.hasPlaceFor(r.tenant) {
		return false
	}
	if r.reservation.large > 0 {
		b.queue.PushFront(r.tenant, r)
	} else {
		b.queue.Push(r.tenant, r)
	}
	b.small.Release(r.reservation.small)
	b.large -= r.reservation.large
	r.reservation.small, r.reservation.large = 0, 0
	b.queuedBytes += r.queuedBytes()
	b.grant()
	return true
}

// hasPlaceFor lets a tenant with few waiting requests exceed the queue's limit by a quarter, if others have filled it.
func (b *replyBudget) hasPlaceFor(t work.Tenant) bool {
	if b.queuedBytes < b.maxQueuedBytes {
		return true
	}
	return b.queue.Waiting(t) < min(fewWaitingReplies, b.queue.Len()) && b.queuedBytes < b.maxQueuedBytes+b.maxQueuedBytes/4
}

// queuedBytes returns how much the request counts towards maxQueuedBytes while it waits for memory. That is normally
// r.bytes. A watch's request has r.bytes set to zero but still takes memory, so it counts as requestOverhead.
func (r *Request) queuedBytes() int64 { return max(r.bytes, requestOverhead) }

// grant reserves memory for the waiting requests in turn, and resumes them. It stops at the first request that does
// not fit in the pool for large replies. The caller holds mu.
func (b *replyBudget) grant() {
	for b.queue.Len() > 0 {
		r, _ := b.queue.Peek()
		bytes := min(r.reservation.target, b.maxLarge)
		if b.large+bytes > b.maxLarge {
			return
		}
		b.queue.Pop(nil)
		r.noteTurn(&b.queue, r.store.config.Raft.Elapsed())
		b.queue.Charge(r.tenant, work.Request+work.Bytes(bytes))
		b.queuedBytes -= r.queuedBytes()
		b.large += bytes
		r.reservation.large = bytes
		r.resume()
	}
}

// resume continues a request that has been granted memory for its reply. A read goes back to the readers, and a write
// to its worker.
func (r *Request) resume() {
	if r.isRead() {
		r.store.readers.jobs.post(r)
		return
	}
	r.store.workerOf(r.shard()).inbox.post(writeReserved{r})
}

// expire refuses the requests that have waited too long for memory for their replies. The store calls it at each
// tick.
func (b *replyBudget) expire(nowMs uint64) {
	b.held.expire(nowMs)
	for _, r := range b.remove(func(r *Request) bool { return r.reservation.untilMs <= nowMs }) {
		if r.isStepOfLongCall() {
			b.refuse(r, reservationRetryMs)
		} else {
			b.refuse(r, kvpb.ShedRetryMs)
		}
	}
}

// isStepOfLongCall reports whether the request is one step of a scan, a watch, a backup, a long read or a commit in pieces.
// If it is refused for lack of memory, the router is asked to retry it, so that the client need not repeat the whole call.
func (r *Request) isStepOfLongCall() bool {
	switch request.KindOf(r.Call) {
	case request.ScanPage, request.FeedPage, request.PinPage, request.PinGet:
		return true
	default:
		code := collection.CodeOf(r.Call.GetGet().GetOp())
		return code == collection.Dump || code == collection.DumpStretches || code == collection.LongRead || r.piecedMemory() > 0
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

// remove takes the matching requests out of the queue and returns them. That may let the requests behind them resume.
func (b *replyBudget) remove(matches func(*Request) bool) (removed []*Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue.Remove(func(r *Request) bool {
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

// refuse answers a request with BUSY, and advises a retry after the given number of milliseconds.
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
	return int64(b.large) + b.small.Used()
}

func (b *replyBudget) waiters() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Len()
}
