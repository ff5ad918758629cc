package dispatch

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/callstream"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/parts"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/router/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// flight is one request with all its attempts, from admission to the response.
//
// The router's routes may be out of date, a store may die with the request, and a response may be
// lost after the write was applied. The client must still get one response in time, and a write
// must take effect at most once. So a flight repeats these steps:
//
//  1. attempt looks up the shard, chooses a replica and queues the request on that store's stream.
//  2. The stream calls Settled: the attempt was answered, was never sent, or was lost.
//  3. The flight finishes, or returns to step 1. It does so at once if it learned what to change
//     (a new leader, a split, the store's time, a replica too old for a stale read), else after a
//     backoff.
//
// Invariants:
//
//   - A flight has one owner at a time, and so no lock: the goroutine that starts it, the store's
//     stream, the backoff timer, or a goroutine that waits for memory. Queueing an attempt or
//     starting a timer transfers it, and the former owner must not touch it afterwards.
//   - Every path ends in finish, or in move if the flight is pinned, exactly once.
//   - All attempts of a write carry the same session and sequence, so the shard applies one of
//     them and answers the others with its outcome.
//   - Once an attempt may have taken effect, only a result from the shard's log settles the write.
//     A later refusal says nothing about that attempt, so fail reports an unknown outcome (R36).
type flight struct {
	dispatcher *Dispatcher
	ctx        context.Context // ends when the client stops waiting
	req        *kvpb.Request
	pin        *parts.Pin // nil if the request is routed by its key
	deadline   time.Time
	// respond is called exactly once and must not block. move passes nil.
	respond func(*kvpb.Response)

	// At most one of these is set: the flight is a whole transaction, or one of its steps.
	txn  *transaction
	step *transact.Step

	// Set by launch.
	name        string // of the request's kind
	caller      *guard.Caller
	bytes       int64 // of the request
	memory      int   // what admission charges
	began       time.Time
	write       bool
	stale       bool               // any replica may answer
	reservation *guard.Reservation // for the quotas of storage
	admitted    bool
	atStore     bool  // route never changes; see StartAtStore
	feed        bool  // a page of changes; see StartFeedPage
	parked      bool  // it waits for a key; see StartWait
	failFast    bool  // see StartFailFast
	keys        int32 // as load.CountKeys counts them

	attempts       int
	backoffs       int
	fastRetries    int           // consecutive retries without a backoff
	route          *routes.Route // of the last attempt
	store          ident.StoreID // of the last attempt
	failedAttempts int           // since the known leader changed; selects the next replica
	hintedStore    ident.StoreID // target of the next attempt, if not zero
	followedHint   bool          // the last attempt went to hintedStore
	faults         uint8         // attempts answered with FAULT
	shortBackoffs  uint8         // those of backoffs that awaited a shard's first leader
	urgent         bool          // it releases locks, so it passes the limits that their waiters may fill (X8)
	// lastErr is why the last attempt failed, nil before the first.
	lastErr *kvpb.ErrorDetail
	// routerWrite is the write in the router's session, if the client has none.
	routerWrite *session.Write
	// ambiguousErr is set once an attempt may have taken effect. The outcome is then unknown,
	// unless a later attempt in the session returns it.
	ambiguousErr *kvpb.ErrorDetail

	// releaseMemory frees the reservation for a large value; nil if there is none.
	releaseMemory func()

	turn *turn // nil unless the write may be costly
	cost cost

	// Timing of the last attempt that was sent. The store reports took.
	roundTrip, took time.Duration

	// call is the first attempt. Later ones need calls of their own: the old one
	// may still be in a message that is being written.
	call callstream.Call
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
	table, detail := f.dispatcher.Routes()
	if detail != nil {
		f.fail(detail)
		return
	}
	if f.feed {
		f.attemptFeed(table)
		return
	}
	if f.txn != nil {
		f.txn.begin()
		return
	}
	route := f.find(table)
	if route == nil {
		f.move()
		return
	}
	f.chooseStore(route)
	if f.store == 0 {
		f.retryLater(kvpb.Detail(kvpb.Reason_REASON_NO_SHARD, "shard %d has not been formed yet", route.Shard), retryOther, 0)
		return
	}
	f.send(table)
}

// find returns nil if other routes have replaced the shard to which the flight is pinned.
func (f *flight) find(table *routes.Table) *routes.Route {
	switch {
	case f.atStore:
		return f.route
	case f.pin != nil:
		return f.pin.Route(table)
	case f.step != nil:
		return table.FindHash(f.step.Hash)
	}
	return table.Find(request.Key(f.req))
}

// chooseStore picks the leader first. After failures it rotates through the replicas and
// follows their hints, until the known leader changes.
func (f *flight) chooseStore(route *routes.Route) {
	if !route.SameLeader(f.route) {
		f.failedAttempts, f.hintedStore = 0, 0
	}
	f.route = route
	f.store = route.Candidate(f.failedAttempts)
	f.followedHint = f.hintedStore != 0
	if f.followedHint {
		f.store = f.hintedStore
		f.hintedStore = 0
	}
	merged := f.req.GetScanPage().GetOthers() != nil // only the leader's store is known to have them all
	if f.attempts == 0 && f.stale && !merged && len(route.Stores) > 0 {
		f.store = route.Stores[rand.IntN(len(route.Stores))]
	}
}

func (f *flight) send(table *routes.Table) {
	c := &f.call
	if f.attempts > 0 || f.backoffs > 0 { // it is too late for the Delay of a step
		c = &callstream.Call{}
	}
	f.attempts++
	c.Request.Target = f.route.Target
	c.Request.Call = f.req.Call
	c.Request.Session = f.session()
	c.Request.LongestValue = f.valueLimit()
	c.Deadline, c.Owner = f.deadline, f
	c.Urgent, c.Parked = f.urgent, f.parked
	d := f.dispatcher
	spaced := d.writeInterval.length > 0 && f.followsWriteInterval()
	if spaced {
		c.Delay = d.writeInterval.length
	}
	if err := d.pool.Send(f.store, table.Addr(f.store), c); err != nil {
		f.handleUnsent(err)
	} else if spaced {
		d.writeInterval.add()
	}
}

// followsWriteInterval includes the pages of watches, which writes make due. Steps have their groups.
func (f *flight) followsWriteInterval() bool { return f.step == nil && (f.write || f.feed) }

// Settled is called by the stream that carried the attempt.
func (f *flight) Settled(c *callstream.Call) {
	switch c.Fate {
	case callstream.Answered:
		f.roundTrip = c.AnsweredAt.Sub(c.SentAt)
		f.took = time.Duration(c.Response.TookUs) * time.Microsecond
		c.Response.TookUs = 0 // internal; clients measure the total themselves
		f.cost.take(c.Response)
		f.handleResponse(c.Response)
	case callstream.Unsent:
		f.handleUnsent(c.Cause)
	case callstream.Lost:
		f.roundTrip, f.took = time.Since(c.SentAt), 0
		f.handleLost(c.Cause)
	}
}

func (f *flight) handleResponse(r *kvpb.Response) {
	if d := r.GetError(); d != nil {
		f.handleError(d)
		return
	}
	if !request.Matches(f.req, r) {
		f.handleError(kvpb.Detail(kvpb.Reason_REASON_FAULT, "store %d sent a response of the wrong type", f.store))
		return
	}
	if f.provesLeader(r) {
		f.dispatcher.cache.Confirm(f.route, f.store)
	}
	if f.valueOmitted(r) {
		go f.reserve(r.GetGet().Length) // transfers ownership
		return
	}
	f.finish(r)
}

// provesLeader reports whether a deposed leader could not have given the response.
func (f *flight) provesLeader(r *kvpb.Response) bool {
	if f.stale || f.feed || f.parked || f.atStore || request.Unconfirmed(f.req) {
		return false
	}
	return !slices.Contains(r.GetScanPage().GetLeftOut(), uint64(f.route.Shard))
}

// maxFaults bounds the attempts of a read that fails with FAULT. Corruption is permanent, and
// the other keys of a batch wait for this one.
const maxFaults = 3

// handleError retries or fails the flight after an error response.
func (f *flight) handleError(d *kvpb.ErrorDetail) {
	if d.Store == 0 {
		d.Store = uint64(f.store)
	}
	successors := d.Successors
	d.Successors = nil // they are for routers: a client has no use for replica IDs
	if d.Reason == kvpb.Reason_REASON_EPOCH_STALE && len(successors) > 0 {
		f.followSplit(d, successors)
		return
	}
	if d.Reason == kvpb.Reason_REASON_BUSY && f.handleBusy(d) {
		f.fail(d)
		return
	}
	if d.Reason == kvpb.Reason_REASON_TOO_STALE && (f.attempts == 1 || f.followedHint) {
		f.retryNow(d) // at the leader
		return
	}
	if mistimed(d) && f.routerWrite != nil && f.ambiguousErr == nil && f.fastRetries < maxFastRetries {
		f.routerWrite.Restamp(d.NowMs)
		f.retryNow(d)
		return
	}
	if d.IsOutcome() {
		f.ambiguousErr = nil // the error came from the log, so it is the write's result
	}
	if d.Kind == kvpb.Kind_KIND_FAULT {
		f.faults++
	}
	v := classify(d, f.write)
	if v == noRetry || f.faults == maxFaults {
		f.fail(d)
		return
	}
	if d.Kind == kvpb.Kind_KIND_UNKNOWN && f.write {
		f.ambiguousErr = d
	}
	newLeader := f.dispatcher.cache.Hint(f.route.Shard, d.Leader)
	if (newLeader || f.hasBetterRoute()) && f.fastRetries < maxFastRetries {
		f.retryNow(d)
		return
	}
	f.noteHint(ident.StoreID(d.Leader.GetStore()))
	f.retryLater(d, v, time.Duration(d.RetryAfterMs)*time.Millisecond)
}

// noteHint remembers a leader hint that did not change the routes. During a leader transfer it
// names the transferee, which may have been tried too early. Only every other attempt follows
// such a hint, so two stores that name each other cannot trap the request.
func (f *flight) noteHint(leader ident.StoreID) {
	if !f.followedHint && leader != f.store && slices.Contains(f.route.Stores, leader) && f.dispatcher.pool.Err(leader) == nil {
		f.hintedStore = leader
	}
}

// retryNow retries without a backoff.
func (f *flight) retryNow(why *kvpb.ErrorDetail) {
	f.dispatcher.metrics.retry(why.Reason)
	f.lastErr = why
	f.fastRetries++
	f.attempt()
}

// session lets the shard deduplicate the attempts of a write.
func (f *flight) session() *kvpb.Session {
	if f.routerWrite != nil {
		return f.routerWrite.Stamp()
	}
	return f.req.Session
}

// handleUnsent handles an attempt that certainly had no effect.
func (f *flight) handleUnsent(cause error) {
	switch {
	case errors.Is(cause, callstream.ErrDeadline):
		f.expire()
	case errors.Is(cause, callstream.ErrSlow):
		// Waiting here would add to the delay, so let the client decide.
		d := f.dispatcher.admission.reject(causeQueueDelay, SlowRetryMS, "requests to store %d are queued too long in this router: send less at once", f.store)
		d.Store = uint64(f.store)
		if f.ambiguousErr != nil {
			f.retryLater(d, retrySame, 0) // a retry may reveal the earlier attempt's outcome
			return
		}
		f.fail(d)
	case errors.Is(cause, callstream.ErrTooLarge):
		// Only unknown fields can make a validated request this large.
		f.fail(f.detail(kvpb.Reason_REASON_TOO_LARGE, "the request has more than %d MiB, the message size limit", callstream.MaxMessageBytes>>20))
	case errors.Is(cause, callstream.ErrBusy):
		f.retryLater(f.detail(kvpb.Reason_REASON_BUSY, "too many requests are in flight to store %d", f.store), retrySame, 0)
	default:
		f.retryLater(f.detail(kvpb.Reason_REASON_NO_QUORUM, "store %d is unreachable: %v", f.store, cause), retryOther, 0)
	}
}

// handleLost handles an attempt that may have taken effect.
func (f *flight) handleLost(cause error) {
	late := errors.Is(cause, callstream.ErrDeadline)
	switch {
	case f.write && late:
		f.fail(f.detail(kvpb.Reason_REASON_DEADLINE_PASSED,
			"store %d had not answered for shard %d when the deadline passed", f.store, f.route.Shard))
	case f.write:
		f.ambiguousErr = f.detail(kvpb.Reason_REASON_CONNECTION_LOST,
			"the connection to store %d broke before it answered for shard %d: %v", f.store, f.route.Shard, cause)
		f.retryLater(f.ambiguousErr, retryOther, 0)
	case late:
		f.fail(f.detail(kvpb.Reason_REASON_DEADLINE,
			"store %d had not answered for shard %d when the deadline passed", f.store, f.route.Shard))
	default:
		f.retryLater(f.detail(kvpb.Reason_REASON_CONNECTION_LOST, "the connection to store %d broke: %v", f.store, cause), retryOther, 0)
	}
}

// retryLater retries after a backoff, which ends at the deadline at the latest.
func (f *flight) retryLater(why *kvpb.ErrorDetail, v verdict, atLeast time.Duration) {
	if v == retryOther && f.givesUp(why) {
		return
	}
	if f.parked {
		atLeast = max(atLeast, waitBackoff)
	} else if f.backoffs == 0 {
		if d := f.dispatcher.admission.beginWait(f.ctx, f.ambiguousErr != nil || f.urgent); d != nil {
			f.fail(d)
			return
		}
	}
	f.dispatcher.metrics.retry(why.Reason)
	f.lastErr = why
	f.fastRetries = 0
	if v == retryOther || f.failedAttempts > 0 { // wait only for the known leader
		f.failedAttempts++
	}
	f.unreserve()
	wait := min(time.Until(f.deadline), f.nextBackoff(v, atLeast))
	f.backoffs++
	time.AfterFunc(wait, f.attempt) // transfers ownership
}

// expire fails a flight whose deadline passed before its next attempt was sent.
func (f *flight) expire() {
	f.fail(f.deadlineError())
}

// fail returns an error to the client. A refusal of the last attempt must not hide an earlier
// attempt that may have taken effect (R36).
func (f *flight) fail(d *kvpb.ErrorDetail) {
	if f.ambiguousErr != nil && d.Kind == kvpb.Kind_KIND_REFUSED {
		d = f.ambiguousErr
	}
	if d.Shard == 0 && f.route != nil {
		d.Shard = uint64(f.route.Shard)
	}
	f.finish(kvpb.ErrorResponse(d))
}

func (f *flight) finish(r *kvpb.Response) {
	if f.routerWrite != nil {
		f.routerWrite.End()
	}
	if f.step == nil { // a step's transaction is charged
		f.cost.charge(f.caller)
	}
	f.leaveTurn(r)
	f.dispatcher.record(f, r)
	f.unreserve()
	f.respond(r)
}

func (f *flight) detail(r kvpb.Reason, format string, args ...any) *kvpb.ErrorDetail {
	d := kvpb.Detail(r, format, args...)
	d.Shard = uint64(f.route.Shard)
	d.Store = uint64(f.store)
	return d
}
