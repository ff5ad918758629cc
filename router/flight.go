package router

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
	"github.com/miruvor/miruvor/router/routes"
)

// flight is one request on its way: one attempt at a time, until there is an
// answer or the deadline passes. Whoever carries it at the moment owns it: the
// starter, the stream that settles its call, or the timer of a pause. It has no
// lock, for there is only ever one of them.
type flight struct {
	control *control
	ctx     context.Context // ends when nobody waits for the answer any more
	request *kvpb.Request
	write   bool
	// bound is set for what belongs to one shard, such as a page of a scan, as
	// long as the shard's range is of this version.
	bound    *pinned
	bytes    int64 // of the request
	began    time.Time
	deadline time.Time
	// land takes the answer, exactly once. It must not wait.
	land func(*kvpb.Response)

	attempts int
	rests    int           // pauses before them
	swift    int           // attempts in a row that followed a hint at once
	route    *routes.Route // of the last attempt
	store    ident.StoreID // of the last attempt
	vain     int           // attempts since the last news of the leader that ask for another store
	named    ident.StoreID // whom to ask next, because of what the store of the last attempt says
	guided   bool          // the last attempt went to whom the one before it named
	faults   uint8         // attempts that a store could not read for
	// trouble is why the last attempt failed, nil before the first.
	trouble *kvpb.ErrorDetail
	// own is the write in the router's session, if the client has none.
	own *session.Write
	// doubt is why an attempt may have had its effect. Then the outcome is
	// unknown, unless a later attempt of the session returns it.
	doubt *kvpb.ErrorDetail

	// reserved gives back the room kept for a great value; nil if there is none.
	reserved func()

	// When the last attempt that left was sent and settled, and how long the
	// store says that it had it.
	sentAt, settledAt time.Time
	took              time.Duration

	// call is the first attempt. Later ones need calls of their own: the old one
	// may still be in a message that is being written.
	call callstream.Call
}

type pinned struct {
	shard   ident.ShardID
	version uint64
}

// attempt sends the request to where it seems to belong now.
func (f *flight) attempt() {
	switch {
	case f.control.closing.Load():
		f.refuse(kvpb.Detail(kvpb.Reason_REASON_SHUTTING_DOWN, "this router is stopping: use another"))
		return
	case f.ctx.Err() != nil:
		f.refuse(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the client waits no longer"))
		return
	case !time.Now().Before(f.deadline):
		f.expire()
		return
	}
	table := f.control.cache.Table()
	if table == nil {
		f.refuse(kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "this router has no routes yet: is a placement driver running?"))
		return
	}
	route, detail := f.find(table)
	if detail != nil {
		f.refuse(detail)
		return
	}
	f.aim(route)
	if f.store == 0 {
		f.rest(kvpb.Detail(kvpb.Reason_REASON_NO_SHARD, "shard %d has not been formed yet", route.Shard), move, 0)
		return
	}
	f.send(table)
}

func (f *flight) find(table *routes.Table) (*routes.Route, *kvpb.ErrorDetail) {
	if f.bound == nil {
		return table.Find(keyOf(f.request)), nil
	}
	route := table.Shard(f.bound.shard)
	if route == nil || route.Epoch.Version != f.bound.version {
		return nil, kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE,
			"the range of shard %d changed meanwhile: send what is left again", f.bound.shard)
	}
	return route, nil
}

// aim chooses the store to ask: the leader first; after attempts in vain the
// other replicas in turn, and whom they name, until there is news of the leader.
func (f *flight) aim(route *routes.Route) {
	if !route.SameLeader(f.route) {
		f.vain, f.named = 0, 0
	}
	f.route = route
	f.store, f.guided = route.Candidate(f.vain), f.named != 0
	if f.guided {
		f.store, f.named = f.named, 0
	}
	if f.attempts == 0 && stale(f.request) && len(route.Stores) > 0 {
		f.store = route.Stores[rand.IntN(len(route.Stores))]
	}
}

func (f *flight) send(table *routes.Table) {
	c := &f.call
	if f.attempts > 0 {
		c = &callstream.Call{}
	}
	f.attempts++
	c.Request.Target, c.Request.Call, c.Request.Session = f.route.Target, f.request.Call, f.session()
	c.Request.LongestValue = f.longest()
	c.Deadline, c.Owner = f.deadline, f
	if err := f.control.pool.Send(f.store, table.Addr(f.store), c); err != nil {
		f.unsent(err)
	}
}

// Settled is called by the stream that carried the attempt.
func (f *flight) Settled(c *callstream.Call) {
	switch c.Fate {
	case callstream.Answered:
		f.away(c)
		f.took = time.Duration(c.Response.TookUs) * time.Microsecond
		c.Response.TookUs = 0 // for the router; its client has the whole to measure
		f.answered(c.Response)
	case callstream.Unsent:
		f.unsent(c.Cause)
	case callstream.Lost:
		f.away(c)
		f.lost(c.Cause)
	}
}

// away notes when an attempt left and was settled.
func (f *flight) away(c *callstream.Call) { f.sentAt, f.settledAt, f.took = c.SentAt, time.Now(), 0 }

func (f *flight) answered(r *kvpb.Response) {
	if d := r.GetError(); d != nil {
		f.failed(d)
		return
	}
	if !fits(f.request, r) {
		f.failed(kvpb.Detail(kvpb.Reason_REASON_FAULT, "store %d answered something else than it was asked", f.store))
		return
	}
	if !stale(f.request) {
		f.control.cache.Confirm(f.route, f.store)
	}
	if f.leftOut(r) {
		go f.reserve(r.GetGet().Length) // whose the flight is from now on
		return
	}
	f.finish(r)
}

// maxFaults bounds the attempts at a read that stores answer with FAULT. Damage
// does not pass, and the other keys of a batch wait for this one.
const maxFaults = 3

// failed judges an error that a store answered.
func (f *flight) failed(d *kvpb.ErrorDetail) {
	if d.Store == 0 {
		d.Store = uint64(f.store)
	}
	if d.Reason == kvpb.Reason_REASON_TOO_STALE && (f.attempts == 1 || f.guided) {
		f.again(d) // at the leader
		return
	}
	if mistimed(d) && f.own != nil && f.doubt == nil && f.swift < maxSwift {
		f.own.Restamp(d.NowMs)
		f.again(d)
		return
	}
	if isOutcome(d.Reason) {
		f.doubt = nil // it came from the log, so it is what the write came to
	}
	if d.Kind == kvpb.Kind_KIND_FAULT {
		f.faults++
	}
	v := judge(d, f.write)
	if v == give || f.faults == maxFaults {
		f.refuse(d)
		return
	}
	if d.Kind == kvpb.Kind_KIND_UNKNOWN && f.write {
		f.doubt = d
	}
	if f.control.cache.Hint(f.route.Shard, d.Leader) && f.swift < maxSwift {
		f.again(d)
		return
	}
	f.heed(ident.StoreID(d.Leader.GetStore()))
	f.rest(d, v, time.Duration(d.RetryAfterMs)*time.Millisecond)
}

// heed takes note of a leader that a store names though it is no news. While a
// leadership is handed over, that is the heir, or the new leader, which was asked
// a moment too early. Every other attempt follows such a word, so that stores
// which name each other do not keep the request from the rest.
func (f *flight) heed(leader ident.StoreID) {
	if !f.guided && leader != f.store && slices.Contains(f.route.Stores, leader) && f.control.pool.Err(leader) == nil {
		f.named = leader
	}
}

// again makes another attempt at once.
func (f *flight) again(why *kvpb.ErrorDetail) {
	f.control.metrics.retry(why.Reason)
	f.trouble = why
	f.swift++
	f.attempt()
}

// session is what makes the attempts of a write one.
func (f *flight) session() *kvpb.Session {
	if f.own != nil {
		return f.own.Stamp()
	}
	return f.request.Session
}

// unsent handles an attempt that surely had no effect.
func (f *flight) unsent(cause error) {
	switch {
	case errors.Is(cause, callstream.ErrDeadline):
		f.expire()
	case errors.Is(cause, callstream.ErrSlow):
		// To wait would make it later still: whoever asks can do better.
		d := f.control.admission.busy(tooSlow, slowerMS, "requests to store %d wait too long in this router already: send less at once", f.store)
		d.Store = uint64(f.store)
		if f.doubt != nil {
			f.rest(d, stay, 0) // another attempt may tell what the first one did
			return
		}
		f.refuse(d)
	case errors.Is(cause, callstream.ErrTooLarge):
		// Only what this version does not know of a message can make it so long.
		f.refuse(f.detail(kvpb.Reason_REASON_TOO_LARGE, "the request has more than %d MiB, which no message takes", callstream.MaxMessageBytes>>20))
	case errors.Is(cause, callstream.ErrBusy):
		f.rest(f.detail(kvpb.Reason_REASON_BUSY, "too many requests are under way to store %d", f.store), stay, 0)
	default:
		f.rest(f.detail(kvpb.Reason_REASON_NO_QUORUM, "store %d is unreachable: %v", f.store, cause), move, 0)
	}
}

// lost handles an attempt that may have had its effect.
func (f *flight) lost(cause error) {
	late := errors.Is(cause, callstream.ErrDeadline)
	switch {
	case f.write && late:
		f.refuse(f.detail(kvpb.Reason_REASON_DEADLINE_PASSED,
			"store %d had not answered for shard %d when the deadline passed", f.store, f.route.Shard))
	case f.write:
		f.doubt = f.detail(kvpb.Reason_REASON_CONNECTION_LOST,
			"the connection to store %d broke before it answered for shard %d: %v", f.store, f.route.Shard, cause)
		f.rest(f.doubt, move, 0)
	case late:
		f.refuse(f.detail(kvpb.Reason_REASON_DEADLINE,
			"store %d had not answered for shard %d when the deadline passed", f.store, f.route.Shard))
	default:
		f.rest(f.detail(kvpb.Reason_REASON_CONNECTION_LOST, "the connection to store %d broke: %v", f.store, cause), move, 0)
	}
}

// rest pauses before the next attempt, but not beyond the deadline.
func (f *flight) rest(why *kvpb.ErrorDetail, v verdict, atLeast time.Duration) {
	if f.rests == 0 {
		if d := f.control.admission.pause(f.ctx, f.doubt != nil); d != nil {
			f.refuse(d)
			return
		}
	}
	f.control.metrics.retry(why.Reason)
	f.trouble, f.swift = why, 0
	if v == move || f.vain > 0 { // a store that is not known to lead is not waited for
		f.vain++
	}
	f.unreserve()
	wait := min(time.Until(f.deadline), pause(f.rests, atLeast))
	f.rests++
	time.AfterFunc(wait, f.attempt) // whose the flight is from now on
}

// expire ends a flight none of whose attempts can have had an effect.
func (f *flight) expire() {
	f.refuse(f.control.explain(f))
}

// refuse hands a failure to the client. That the last attempt was refused says
// nothing of one before it whose fate is open.
func (f *flight) refuse(d *kvpb.ErrorDetail) {
	if f.doubt != nil && d.Kind == kvpb.Kind_KIND_REFUSED {
		d = f.doubt
	}
	if d.Shard == 0 && f.route != nil {
		d.Shard = uint64(f.route.Shard)
	}
	f.finish(&kvpb.Response{Answer: &kvpb.Response_Error{Error: d}})
}

func (f *flight) finish(r *kvpb.Response) {
	if f.own != nil {
		f.own.End()
	}
	f.control.landed(f, r)
	f.unreserve()
	f.land(r)
}

func (f *flight) detail(r kvpb.Reason, format string, args ...any) *kvpb.ErrorDetail {
	d := kvpb.Detail(r, format, args...)
	d.Shard, d.Store = uint64(f.route.Shard), uint64(f.store)
	return d
}
