package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/parts"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/router/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// flight is a request of a router with all its tries, by the rules of router/dispatch. It reports a
// refusal only if no try can take effect (R36).
type flight struct {
	step    *transact.Step
	store   ident.StoreID // if not zero, the only one to ask
	call    *bankCall     // optional
	respond func(*kvpb.Response)
	moved   func(doubt *kvpb.ErrorDetail) // of a pinned step

	router   *router
	write    *session.Write // if the router numbers it
	session  *kvpb.Session
	doubt    *kvpb.ErrorDetail // set once a try may have taken effect
	route    *routes.Route     // of the latest try
	tries    int               // responses to earlier tries are ignored
	failed   int               // since the known leader changed
	backoffs int
}

// tryTimeout is how long a router takes to notice a broken connection. It exceeds lockWait.
const tryTimeout = 150 * millisecond

func (r *router) launch(f *flight) {
	f.router, f.session = r, f.step.Request.Session
	if f.session == nil && request.Writes(f.step.Request) {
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
		f.moved(f.doubt)
		return
	}
	if !route.SameLeader(f.route) {
		f.failed = 0
	}
	f.route = route
	if f.tries == 0 && request.Stale(f.step.Request) != nil {
		f.failed = b.rng.IntN(b.shape.replicas)
	}
	f.tries++
	id := route.Candidate(f.failed)
	if id == 0 || !b.nodes[id-1].up() {
		f.retry(true)
		return
	}
	sent := proto.CloneOf(f.step.Request)
	sent.Id, sent.Target, sent.Session, sent.TimeoutMs = 1, route.Target, f.session, uint32(1+left/millisecond)
	n, try, delay := b.nodes[id-1], f.tries, b.hop()
	if b.odds(b.faults.late) {
		delay = b.between(20*millisecond, 600*millisecond)
	}
	b.after(delay, func() { f.arrive(try, n, sent) })
	r.after(min(left, tryTimeout), func() { f.receive(try, n, nil) })
}

// find returns nil if other routes have replaced the shard to which the flight is pinned.
func (f *flight) find(table *routes.Table) *routes.Route {
	switch pin := f.step.Pin; {
	case f.store != 0:
		return &routes.Route{Shard: pin.Shard, Leader: f.store, Epoch: &metapb.Epoch{}, Target: &kvpb.Target{Shard: uint64(pin.Shard)}}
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
	n.store.Submit(&store.Request{Call: sent, Respond: func(_ *store.Request, response *kvpb.Response) {
		if n.incarnation != incarnation || !n.up() {
			return
		}
		response = proto.CloneOf(response)
		b.mark('R', uint64(n.id), uint64(response.GetError().GetReason()))
		b.tracef("store %v, shard %d answers router %d for %v: %v", n.id, sent.Target.Shard, f.router.number, f.call, response)
		if response.GetError() == nil {
			b.served(f, n, sent)
		}
		if !b.odds(b.faults.loss) {
			f.router.after(b.hop(), func() { f.receive(try, n, response) })
		}
	}})
	n.kick()
}

// receive handles the response to a try, or nil if its connection broke.
func (f *flight) receive(try int, from *node, response *kvpb.Response) {
	if try != f.tries {
		return
	}
	f.tries++
	switch d := response.GetError(); {
	case response == nil:
		f.lost(kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "the connection to store %v broke", from.id))
	case f.store != 0:
		f.respond(response)
	case d != nil:
		f.handleError(d)
	default:
		if request.Stale(f.step.Request) == nil {
			f.router.cache.Confirm(f.route, from.id)
		}
		f.end()
		f.respond(response)
	}
}

func (f *flight) lost(why *kvpb.ErrorDetail) {
	if !request.IsRead(f.step.Request) {
		f.doubt = why
	}
	f.retry(true)
}

func (f *flight) handleError(d *kvpb.ErrorDetail) {
	r := f.router
	r.cache.Hint(f.route.Shard, d.Leader)
	if d.IsOutcome() {
		f.doubt = nil
	}
	switch d.Reason {
	case kvpb.Reason_REASON_LEADERSHIP_LOST:
		f.lost(d)
	case kvpb.Reason_REASON_EPOCH_STALE:
		if len(d.Successors) > 0 {
			if err := r.cache.Split(f.route.Shard, d.Successors); err != nil {
				r.bank.fail("a refusal: %v", err)
			}
		}
		f.retry(true)
	case kvpb.Reason_REASON_NOT_LEADER, kvpb.Reason_REASON_NO_SHARD, kvpb.Reason_REASON_TOO_STALE,
		kvpb.Reason_REASON_SHUTTING_DOWN, kvpb.Reason_REASON_NO_QUORUM, kvpb.Reason_REASON_NOT_READY:
		f.retry(true)
	case kvpb.Reason_REASON_BUSY:
		f.handleBusy(d)
	case kvpb.Reason_REASON_CLOCK_SKEW:
		f.handleSkew(d)
	default:
		f.fail(d)
	}
}

func (f *flight) handleBusy(d *kvpb.ErrorDetail) {
	if f.step.NoWait {
		f.fail(d)
		return
	}
	if f.router.coordinator.IsAbandoned(d.Lock) {
		f.router.resolve(d.Lock)
	}
	f.retry(false)
}

// handleSkew adopts the store's time for the router's session, unless that would change nothing.
func (f *flight) handleSkew(d *kvpb.ErrorDetail) {
	r := f.router
	if f.write == nil || f.doubt != nil || f.backoffs > 2 {
		f.fail(d)
		return
	}
	r.correction = int64(d.NowMs) - r.now().UnixMilli()
	f.session = r.stamp(f.write)
	f.retry(false)
}

// retry tries again after a backoff, at the same store or the next.
func (f *flight) retry(elsewhere bool) {
	if elsewhere {
		f.failed++
	}
	longest := min(40*millisecond, millisecond<<min(f.backoffs, 6))
	f.backoffs++
	f.router.after(f.router.bank.between(longest/2, longest), f.try)
}

func (f *flight) fail(d *kvpb.ErrorDetail) {
	if f.doubt != nil && d.Kind == kvpb.Kind_KIND_REFUSED {
		d = f.doubt
	}
	f.end()
	f.respond(kvpb.ErrorResponse(d))
}

func (f *flight) end() {
	f.step.FirstTry = f.doubt == nil
	if f.write != nil {
		f.write.End()
	}
}
