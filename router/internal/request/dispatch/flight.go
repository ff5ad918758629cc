package dispatch

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// flight is one request with all its attempts, from admission to the response.
//
// Routes may be outdated, a store may crash, and a response may be lost after the write was applied. The client must
// still get one response in time, and a write must take effect at most once. So a flight repeats these steps:
//
//  1. f.attempt looks up the shard, chooses a replica and queues the request on that store's stream. A store in this
//     process may answer a read at once instead.
//  2. The stream calls f.Settled with the outcome: answered, never sent, or lost.
//  3. Package retry decides whether to finish or to try again. It also chooses the backoff and the next replica.
//
// Invariants:
//
//   - A flight needs no lock, because it has one owner at a time. The owner is the starting goroutine, the store's
//     stream, the backoff timer, or a goroutine that waits for memory or a quota. Queueing an attempt or starting a
//     timer hands the flight over. The former owner must not touch it afterwards.
//   - A flight ends with exactly one call of f.finish. If it is tied to a shard that has been replaced, it ends with
//     f.move instead.
//   - All attempts of a write carry the same session and sequence number, so shards can recognize duplicates.
//   - If a write may have taken effect, its error must say so (R36). To ensure that, every error passes through
//     f.fail.
type flight struct {
	dispatcher *Dispatcher
	ctx        context.Context // ends when the client stops waiting
	req        *kvpb.Request
	pin        *parts.Pin // ties the request to one shard; nil if the request is routed by its key
	deadline   time.Time
	// respond delivers the response. It is called exactly once and must not block. Its argument is nil if the request
	// is pinned to a shard that no longer exists, for example after a split.
	respond func(*kvpb.Response)

	// txn is set if the request is a whole transaction. "step" is set instead if the request is one step of a
	// transaction. For other requests both are nil.
	txn  *transaction
	step *transact.Step

	// Dispatcher.launch sets the following fields.
	name        string // the name of the request's kind, for metrics and logs
	caller      *guard.Caller
	bytes       int64 // the encoded size of the request
	memory      int   // how much the request counts towards the router's limit on bytes in flight
	began       time.Time
	reservation *guard.Reservation // the storage quota that is reserved for the write
	hold        guard.Hold         // delays the removal of the caller's namespace until the request has ended
	admitted    bool
	tenant      work.Tenant
	keys        int32 // the number of keys in the request, at least 1; equal to load.CountKeys

	attempts retry.Attempts
	// userSum tells the stores whose work the request is. It is zero for the router's own and without authentication.
	userSum uint32
	// reportsWork is set if the response must include Response.Work.
	reportsWork bool
	// waiting is true once this request counts towards the router's limit on waiting requests. That happens when it
	// must wait for a retry or a quota, for example.
	waiting bool
	// metLock is set once a transaction's lock or a gate has refused an attempt.
	metLock bool
	// urgent is set if the request releases locks. Such a request bypasses the limits on requests in flight, because
	// the requests that wait for those locks may have used up the limits (X8). So may a renewal (renewal.go), or a request in
	// its tenant's share (shares.go), which then holds one slot of "reserved".
	urgent   bool
	reserved *budget.Budget
	// routerWrite holds the sequence number by which shards deduplicate the write's retries. It comes from the
	// router's own session, and is set only if the client has no session.
	routerWrite *session.Write

	// releaseMemory frees the reservation for a large value; nil if there is none.
	releaseMemory func()

	// freezeID is set for the requests of a job that has frozen its namespace.
	freezeID uint64
	cost     cost

	waits *waits       // nil until the request has met an obstacle
	trace *flightTrace // nil unless the call is traced

	// roundTrip is the duration of the last attempt that was sent. "took" is the part of that time which the attempt
	// spent in the store, as the store reports it.
	roundTrip, took time.Duration
	// firstBackoff is the request's age at its first backoff, or zero.
	firstBackoff time.Duration
	// patience is the time that the attempt at a near follower was given.
	patience time.Duration

	// call is used for the first attempt only. Each later attempt allocates a new Call, because a stream may still be
	// writing a message that contains the previous Call.
	call callstream.Call
}

// begin prepares the first attempt. If a write has no session, it gets a sequence number in the router's
// session.
func (f *flight) begin() {
	f.attempts.Begin(f.req)
	if f.attempts.Writes() && f.req.Session.GetClient() == 0 && f.routerWrite == nil {
		f.routerWrite = f.dispatcher.session.Begin()
	}
	f.attempts.OwnSession = f.routerWrite != nil
}

// attempt sends the request according to the current routes.
func (f *flight) attempt() {
	switch {
	case f.dispatcher.closed.Load():
		f.fail(kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "this router is stopping: use another"))
		return
	case f.ctx.Err() != nil:
		f.fail(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the client canceled the request"))
		return
	case time.Until(f.deadline) <= 0:
		f.expire()
		return
	}
	f.waits.endWait()
	table, detail := f.dispatcher.Routes()
	if detail != nil {
		f.fail(detail)
		return
	}
	if f.txn != nil {
		f.txn.begin()
		return
	}
	switch route := f.find(table); {
	case route == nil && f.pin != nil:
		f.move()
	case route == nil:
		f.fail(kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "the hashes of a watch now lie in several shards"))
	case f.attempts.Choose(f.dispatcher.retries, route):
		f.send(table)
	default:
		f.retryUnsent(kvpb.Detail(kvpb.Reason_REASON_NO_SHARD, "shard %d has not been formed yet", route.Shard))
	}
}

// find returns the route for the next attempt. Some requests, such as those of scans and watches, are tied to one
// shard. For those, find returns nil if the shard has been replaced, as by a split.
func (f *flight) find(table *routes.Table) *routes.Route {
	switch {
	case f.attempts.Kind == retry.AtStore:
		return f.attempts.Route
	case f.attempts.Kind == retry.FeedPage:
		return routeOfFeed(f.req.GetFeedPage(), table)
	case f.pin != nil:
		return f.pin.Route(table)
	case f.step != nil:
		return table.FindHash(f.step.Hash)
	// Route a scan request by its start key if it is not tied to a shard. Only jobs and etcds send such requests, and
	// only for ranges whose keys all have the same hash (X30).
	case f.req.GetScanPage() != nil:
		return table.Find(f.req.GetScanPage().Start)
	// Likewise, only an etcd sends such a fetch, and its records have one hash.
	case len(f.req.GetFetch().GetKeys()) > 0:
		return table.Find(f.req.GetFetch().Keys[0])
	}
	return table.Find(request.Key(f.req))
}

func (f *flight) send(table *routes.Table) {
	c, a := &f.call, &f.attempts
	// Use a new Call for a retry, because a stream may still be using the previous Call. The new Call has no Delay.
	// So if the first attempt waited to be batched with other transactions, the retry does not.
	if a.Count > 1 || f.waiting {
		c = &callstream.Call{}
	}
	c.Request.Target = a.Route.Target
	c.Request.Call = f.req.Call
	c.Request.Session = f.session()
	if f.caller != nil { // the steps of a transaction have no caller
		c.Request.StandbyEpoch = f.caller.WriterEpoch()
	}
	c.Request.FreezeId, c.Request.UserSum = f.freezeID, f.userSum
	c.Request.LongestValue = f.valueLimit()
	if f.readLocally(c) {
		f.Settled(c)
		return
	}
	if !f.dispatcher.gets.add(f, table) {
		f.queue(table, c)
	}
}

// queue queues the attempt on the stream to its store. That stream owns f from then on.
func (f *flight) queue(table *routes.Table, c *callstream.Call) {
	a := &f.attempts
	c.Deadline, c.Owner = f.attemptDeadline(), f
	c.Tenant, c.Urgent, c.Parked = f.tenant, f.urgent, a.Kind == retry.KeyWait
	d := f.dispatcher
	spaced := d.writeInterval.length > 0 && f.followsWriteInterval()
	if spaced {
		c.Delay = d.writeInterval.length
	}
	err := d.pool.Send(a.Store, table.Addr(a.Store), c)
	if (errors.Is(err, callstream.ErrBusy) || errors.Is(err, callstream.ErrSlow)) && f.takeShare() {
		c.Urgent = true
		err = d.pool.Send(a.Store, table.Addr(a.Store), c)
	}
	if err != nil {
		f.handleUnsent(err)
	} else if spaced {
		d.writeInterval.add()
	}
}

// session returns the session to send with the request.
func (f *flight) session() *kvpb.Session {
	if f.routerWrite != nil {
		return f.routerWrite.Stamp()
	}
	return f.req.Session
}

// followsWriteInterval reports whether --write-interval delays the request, to batch it with others.
//   - Writes are delayed, unless they belong to a transaction. txnGroups batches those.
//   - Requests that fetch changes for watches are delayed too. Each write completes such a request, and so causes the
//     next one.
func (f *flight) followsWriteInterval() bool {
	return f.step == nil && (f.attempts.Writes() || f.attempts.Kind == retry.FeedPage)
}

// Settled handles the result of an attempt. It is usually called by the stream that carried the attempt.
func (f *flight) Settled(c *callstream.Call) {
	switch c.Fate {
	case callstream.Answered:
		f.roundTrip = c.AnsweredAt.Sub(c.SentAt)
		f.took = time.Duration(c.Response.TookUs) * time.Microsecond
		c.Response.TookUs = 0 // This field is internal. Clients measure the total time themselves.
		f.takeWait(c.Response)
		f.cost.take(c.Response)
		f.reportConnection(c)
		f.traceSent(c)
		f.handleResponse(c.Response)
	case callstream.Unsent:
		f.handleUnsent(c.Cause)
	case callstream.Lost:
		f.roundTrip, f.took = time.Since(c.SentAt), 0
		f.traceSent(c)
		f.handleLost(c.Cause)
	}
}

func (f *flight) handleResponse(r *kvpb.Response) {
	if d := r.GetError(); d != nil {
		f.handleError(d)
		return
	}
	if !request.Matches(f.req, r) {
		f.handleError(kvpb.Detail(kvpb.Reason_REASON_FAULT, "store %d sent a response of the wrong type", f.attempts.Store))
		return
	}
	f.attempts.Succeeded(f.dispatcher.retries, r)
	if f.valueOmitted(r) {
		// Reserve memory for the large value that the store has omitted, and repeat the get. The new goroutine owns f
		// from here on.
		go f.reserve(r.GetGet().Length)
		return
	}
	f.finish(r)
}

func (f *flight) handleError(d *kvpb.ErrorDetail) {
	f.metLock = f.metLock || d.Lock != nil || d.Gate != nil
	if d.Lock != nil {
		f.explainLock(d)
		f.noteLock(d.Lock)
	}
	if g := d.Gate; g != nil {
		d.Gate = nil
		if refusal := f.meetGate(g); refusal != nil {
			f.fail(refusal)
			return
		}
	}
	f.follow(f.attempts.AfterError(f.dispatcher.retries, d, time.Since(f.began)))
}

// handleUnsent handles an attempt that certainly had no effect.
func (f *flight) handleUnsent(cause error) {
	f.traceUnsent()
	if f.leaveSilentFollower(cause) {
		return
	}
	switch {
	case errors.Is(cause, callstream.ErrDeadline):
		f.expire()
	case errors.Is(cause, callstream.ErrSlow):
		// Retrying here would add to the queueing delay, so let the client decide whether to retry.
		d := f.dispatcher.admission.reject(causeQueueDelay, SlowRetryMS,
			"requests to store %d are queued too long in this router: send less at once", f.attempts.Store)
		d.Store = uint64(f.attempts.Store)
		if f.attempts.Doubt != nil {
			// If an earlier attempt may have taken effect, retry despite the overload. Failing now would leave the
			// write's outcome unknown, whereas a retry can reveal it.
			f.retryUnsent(d)
			return
		}
		f.fail(d)
	case errors.Is(cause, callstream.ErrTooLarge):
		// A validated request can be this large only if it has protobuf fields that this router does not know.
		f.fail(redislimit.Request.Mark(
			f.detail(kvpb.Reason_REASON_TOO_LARGE, "the request has more than %d MiB, the message size limit", callstream.MaxMessageBytes>>20)))
	case errors.Is(cause, callstream.ErrBusy):
		f.retryUnsent(f.detail(kvpb.Reason_REASON_BUSY, "too many requests are in flight to store %d", f.attempts.Store))
	default:
		why := f.detail(kvpb.Reason_REASON_NO_QUORUM, "store %d is unreachable: %v", f.attempts.Store, cause)
		if !f.handleMissingStore(why) {
			f.retryUnsent(why)
		}
	}
}

func (f *flight) retryUnsent(why *kvpb.ErrorDetail) {
	f.follow(f.attempts.AfterUnsent(f.dispatcher.retries, why, time.Since(f.began)))
}

// handleLost handles an attempt that was sent but got no response, and so may have taken effect.
func (f *flight) handleLost(cause error) {
	if f.leaveSilentFollower(cause) {
		return
	}
	a := &f.attempts
	if errors.Is(cause, callstream.ErrDeadline) {
		f.fail(f.unansweredError())
		return
	}
	why := f.detail(kvpb.Reason_REASON_CONNECTION_LOST, "the connection to store %d broke before it answered for shard %d: %v", a.Store, a.Route.Shard, cause)
	f.follow(a.AfterLoss(f.dispatcher.retries, why, time.Since(f.began)))
}

// follow carries out the decision of package retry after a failed attempt. The request either fails, or is retried at
// once, or is retried after a backoff.
func (f *flight) follow(next retry.Decision) {
	d, why := f.dispatcher, f.attempts.LastErr
	f.noteFailure(why)
	if d.coordinator.IsAbandoned(next.Lock) {
		d.resolve(next.Lock)
	}
	switch next.Action {
	case retry.Fail:
		f.fail(why)
	case retry.GiveUp:
		f.expire()
	case retry.Restamp:
		f.routerWrite.Restamp(why.NowMs)
		fallthrough
	case retry.Now:
		d.metrics.retry(why.Reason)
		f.attempt()
	case retry.Later:
		f.backOff(next.Wait)
	}
}

// backOff schedules the next attempt after the given wait, or at the request's deadline if that comes first.
func (f *flight) backOff(wait time.Duration) {
	// Count the request towards the limit on waiting requests. Requests that wait for a key to change are exempt,
	// because they have their own limit (admission.keyWaits).
	if !f.waiting && f.attempts.Kind != retry.KeyWait {
		// If this request releases locks or evicts keys, let it back off even if too many requests are already
		// waiting. Those requests may be waiting for exactly this one.
		frees := f.urgent || f.req.GetEvict() != nil
		if d := f.joinWaiting(f.attempts.Doubt != nil || frees); d != nil {
			f.fail(d)
			return
		}
		f.waiting = true
	}
	if f.firstBackoff == 0 {
		f.firstBackoff = max(1, time.Since(f.began))
	}
	f.dispatcher.metrics.retry(f.attempts.LastErr.Reason)
	f.unreserve()
	time.AfterFunc(min(wait, time.Until(f.deadline)), f.attempt) // the timer owns f from here on
}

// expire fails a request whose deadline passed before its next attempt was sent.
func (f *flight) expire() {
	f.fail(f.deadlineError())
}

func (f *flight) fail(d *kvpb.ErrorDetail) {
	f.finish(kvpb.ErrorResponse(f.attempts.Failure(d)))
}

func (f *flight) finish(r *kvpb.Response) {
	r = f.reportWaits(r)
	if f.routerWrite != nil {
		f.routerWrite.End()
	}
	if f.step == nil { // the cost of a step is charged through its transaction
		f.cost.charge(f.caller)
	}
	if f.reportsWork {
		r.Work = uint32(min(f.cost.work, math.MaxUint32))
	}
	f.noteTimeout(r)
	f.dispatcher.record(f, r)
	f.unreserve()
	f.respond(r)
}

func (f *flight) detail(r kvpb.Reason, format string, args ...any) *kvpb.ErrorDetail {
	d := kvpb.Detail(r, format, args...)
	d.Shard = uint64(f.attempts.Route.Shard)
	d.Store = uint64(f.attempts.Store)
	return d
}
