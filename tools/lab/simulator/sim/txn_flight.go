package sim

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// flight is one request that a simulated router is sending to the stores, with all its retries. The real package
// router/routing/retry decides where each attempt goes, and what to do after a failure.
type flight struct {
	step    *transact.Step
	store   ident.StoreID // if not zero, the only store to ask
	call    *bankCall     // the client's call that the request serves, or nil
	respond func(*kvpb.Response)
	// "moved" is the callback for a request to one particular shard, in case a split has replaced that shard. Its
	// argument is the error of an earlier attempt that may have taken effect, or nil if there was none.
	moved func(doubt *kvpb.ErrorDetail)

	router *router
	// "write" is this request's entry in the router's session. The field is nil if the request does not use the
	// router's session.
	write    *session.Write
	session  *kvpb.Session
	attempts retry.Attempts
	began    Time
	// awaited is the number of the attempt that has no response yet, or zero.
	awaited int
}

// tryTimeout is how long a simulated router waits for a response before it considers the connection broken. It is
// longer than lockWait, the time for which a store may keep a request waiting for a lock.
const tryTimeout = 150 * millisecond

func (r *router) launch(f *flight) {
	f.router, f.session = r, f.step.Request.Session
	f.began = r.bank.now
	f.attempts.HoldsLocks, f.attempts.FailFast = f.step.NoWait, f.step.FailFast
	if f.store != 0 {
		f.attempts.Kind = retry.AtStore
	}
	f.attempts.Begin(f.step.Request)
	if f.session == nil && f.attempts.Writes() {
		f.attempts.OwnSession = true
		f.write = r.session.Begin()
		f.session = r.stamp(f.write)
	}
	r.mayFail()
	r.after(0, f.try)
}

func (f *flight) kind() request.Kind { return request.KindOf(f.step.Request) }

func (f *flight) try() {
	r, b := f.router, f.router.bank
	if b.holds(f) {
		return
	}
	left := r.until(f.step.Deadline)
	if left <= 0 {
		f.fail(kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the deadline has passed"))
		return
	}
	route := f.find(r.cache.Table())
	if route == nil {
		f.end()
		f.moved(f.attempts.Doubt)
		return
	}
	if !f.attempts.Choose(r.retries, route) || !r.retries.Reachable(f.attempts.Store) {
		f.follow(f.attempts.AfterUnsent(r.retries, kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "no store is reachable"), f.age()))
		return
	}
	f.awaited = f.attempts.Count
	sent := proto.CloneOf(f.step.Request)
	sent.Id, sent.Target, sent.Session, sent.TimeoutMs = 1, route.Target, f.session, uint32(1+left/millisecond)
	n, try, delay := b.nodes[f.attempts.Store-1], f.awaited, b.hop()
	if b.odds(b.faults.late) {
		delay = b.between(20*millisecond, 600*millisecond)
	}
	b.after(delay, func() { f.arrive(try, n, sent) })
	r.after(min(left, tryTimeout), func() { f.receive(try, n, nil) })
}

// find returns the route for the request's next attempt. It returns nil if the request is meant for one particular
// shard, and other shards have replaced that shard.
func (f *flight) find(table *routes.Table) *routes.Route {
	switch pin := f.step.Pin; {
	case f.store != 0:
		return &routes.Route{
			Shard: pin.Shard, Stores: []ident.StoreID{f.store}, Leader: f.store,
			Epoch: &metapb.Epoch{}, Target: &kvpb.Target{Shard: uint64(pin.Shard)},
		}
	case pin != parts.Pin{}:
		return pin.Route(table)
	}
	return table.FindHash(f.step.Hash)
}

func (f *flight) arrive(try int, n *node, sent *kvpb.Request) {
	b, incarnation := f.router.bank, n.incarnation
	if !n.up() {
		return
	}
	b.tracef("router %d asks store %v for %v: %v", f.router.number, n.id, f.call, sent)
	arrivedAt := n.reached(ident.ShardID(sent.Target.Shard)).index
	n.submit(&store.Request{Call: sent, Respond: func(_ *store.Request, response *kvpb.Response) {
		if n.incarnation != incarnation || !n.up() {
			return
		}
		response = proto.CloneOf(response)
		b.mark('R', uint64(n.id), uint64(response.GetError().GetReason()))
		b.tracef("store %v, shard %d answers router %d for %v: %v", n.id, sent.Target.Shard, f.router.number, f.call, response)
		if response.GetError() == nil {
			b.checker.checkRouted(n, sent, response, arrivedAt)
			b.served(f, n, sent)
			if _, moved := write.ForwardedTo(response.GetTxnDecide()); moved {
				b.counts.Forwarded++
			}
		}
		if !b.odds(b.faults.loss) {
			f.router.after(b.hop(), func() { f.receive(try, n, response) })
		}
	}})
	n.kick()
}

// receive handles the response to the attempt with the given number. A nil response means that the connection broke.
func (f *flight) receive(try int, from *node, response *kvpb.Response) {
	if try != f.awaited {
		return
	}
	f.awaited = 0
	switch retries, d := f.router.retries, response.GetError(); {
	case response == nil:
		f.follow(f.attempts.AfterLoss(retries, kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "the connection to store %v broke", from.id), f.age()))
	case d != nil:
		f.follow(f.attempts.AfterError(retries, d, f.age()))
	default:
		f.attempts.Succeeded(retries, response)
		f.end()
		f.respond(response)
	}
}

func (f *flight) age() time.Duration { return (f.router.bank.now - f.began).duration() }

func (f *flight) follow(next retry.Decision) {
	r, why := f.router, f.attempts.LastErr
	if r.coordinator.IsAbandoned(next.Lock) {
		r.resolve(next.Lock)
	}
	switch next.Action {
	case retry.Fail:
		f.fail(why)
	case retry.GiveUp:
		f.fail(kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "the shard has no leader"))
	case retry.Restamp:
		r.correction = int64(why.NowMs) - r.now().UnixMilli()
		f.session = r.stamp(f.write)
		fallthrough
	case retry.Now, retry.Later:
		r.after(min(Time(next.Wait/time.Microsecond), max(0, r.until(f.step.Deadline))), f.try)
	}
}

func (f *flight) fail(d *kvpb.ErrorDetail) {
	f.end()
	f.respond(kvpb.ErrorResponse(f.attempts.Failure(d)))
}

func (f *flight) end() {
	f.step.FirstTry = f.attempts.Doubt == nil
	if f.write != nil {
		f.write.End()
	}
}
