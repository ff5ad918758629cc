package sim

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// client is a simulated client. It sends one operation at a time to the store that it believes is the leader. It
// retries after a refusal. After an unknown outcome it retries only if the operation has a session, which prevents
// duplicates.
type client struct {
	world   *World
	number  int
	session clientSession
	leaders map[ident.ShardID]ident.StoreID
	// "successors" is what the client has learned about splits. It maps a shard that has split to the shards that
	// replaced it.
	successors map[ident.ShardID][]*kvpb.Successor
	known      map[string]observation // the newest record of each key that the client has seen
	stopped    bool
	idle       bool // the client was stopped, and has no operation scheduled
	// pinnedStore, if set, receives all requests regardless of leader hints.
	pinnedStore ident.StoreID
	// hotKey makes the client send all its operations to a single key of shard 1, at a high rate.
	hotKey bool
}

const (
	attemptTimeout = 400 * millisecond // the time limit for one response
	deadline       = 600 * millisecond // the time limit for all attempts at an operation
	// keyCount is the number of ordinary keys that the simulated clients use in each shard. It does not include the
	// separate key to which they send increments.
	keyCount = 3
)

func newClient(w *World, number int) *client {
	w.sessions++
	return &client{
		world: w, number: number, session: clientSession{client: w.sessions}, known: map[string]observation{},
		leaders: map[ident.ShardID]ident.StoreID{}, successors: map[ident.ShardID][]*kvpb.Successor{},
	}
}

// next begins an operation, and schedules the following operation when this one ends. It does nothing more once the
// client is stopped.
func (c *client) next() {
	if c.stopped {
		c.idle = true
		return
	}
	if c.world.clientsPaused {
		c.world.after(10*millisecond, c.next)
		return
	}
	c.do(c.draw(), func(*operation) {
		pause := 20 * millisecond
		switch {
		case c.hotKey:
			pause = 3 * millisecond
		case c.world.shape.lazy && c.world.odds(0.3):
			pause = 600 * millisecond
		}
		c.world.after(c.world.between(millisecond, pause), c.next)
	})
}

func (c *client) draw() *operation {
	w := c.world
	if w.etcd != nil && c.number <= etcdClients {
		return w.etcd.draw()
	}
	o := &operation{shard: ident.ShardID(1 + w.rng.IntN(w.shape.shards))}
	if c.hotKey {
		o.shard, o.key = targetShard, fmt.Sprintf("%d/0", targetShard)
		o.kind = pick(w, get, put)
		if c.pinnedStore != 0 {
			o.kind = get
		}
		return o
	}
	if c.useCollections(o) {
		return o
	}
	if w.checker.transfers && w.odds(0.5) {
		c.useAccounts(o)
		return o
	}
	if w.odds(0.05) {
		o.kind, o.shard = scan, c.scanned(o.shard)
		o.merged = len(w.checker.operations)%3 > 0
		return o
	}
	if w.odds(0.1) {
		c.useExpiringKey(o)
		return o
	}
	if w.odds(0.2) {
		o.key = fmt.Sprintf("%d/n", o.shard)
		o.kind = pick(w, get, increment, increment, increment, remove)
		if o.kind == remove && w.odds(0.7) {
			o.kind = get
		}
		return o
	}
	o.key = plainKey(o.shard, w.rng.IntN(w.shape.keys))
	o.kind = pick(w, get, get, get, put, put, put, put, remove)
	if w.shape.largeValues {
		o.padding = w.rng.IntN(32 << 10)
	}
	if s, ok := c.known[o.key]; ok && o.kind != get && w.odds(0.4) {
		c.condition(o, s)
	}
	return o
}

// The method "condition" turns an operation into a compare-and-swap. The operation will succeed only if the key still
// matches s, the client's last observation of it.
func (c *client) condition(o *operation, s observation) {
	switch {
	case s.absent:
		o.guard = &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
	case c.world.odds(0.5):
		o.guard, o.expect = &kvpb.Condition{Is: &kvpb.Condition_Version{Version: s.version}}, s.value
	default:
		o.guard, o.expect = &kvpb.Condition{Is: &kvpb.Condition_Value{Value: []byte(s.value)}}, s.value
	}
}

// do begins an operation, and runs the callback when the operation has ended.
func (c *client) do(o *operation, then func(*operation)) {
	o.began = c.world.now
	c.session.stamp(c.world, o)
	c.world.checker.noteBegin(o)
	a := &attempt{client: c, operation: o, then: then}
	a.send()
}

// attempt is an operation in flight.
type attempt struct {
	client    *client
	operation *operation
	then      func(*operation)
	tries     int // the number of the current try; responses to earlier tries are ignored
	at        *node
	to        ident.ShardID // the shard to which the latest try was sent
	open      bool          // set if an earlier try may have taken effect
}

func (a *attempt) send() {
	w := a.client.world
	a.tries++
	try := a.tries
	target := a.client.route(a.operation)
	a.to = ident.ShardID(target.Shard)
	a.at = a.client.target(a.to)
	w.after(w.between(50*microsecond, 2*millisecond), func() { a.arrive(try, a.at, target) })
	w.after(attemptTimeout, func() { a.timeOut(try) })
}

// The method "target" chooses the store for a request. Usually that is the shard's last known leader. Sometimes it is
// a random member, so that followers and former leaders get requests too.
func (c *client) target(id ident.ShardID) *node {
	w := c.world
	if c.pinnedStore != 0 {
		return w.nodes[c.pinnedStore-1]
	}
	if leader := c.leaders[id]; leader != 0 && !w.odds(0.12) {
		return w.nodes[leader-1]
	}
	return w.nodes[pick(w, w.shape.members[id-1]...)]
}

func (a *attempt) arrive(try int, n *node, target *kvpb.Target) {
	if !n.up() {
		a.receive(try, nil) // connection refused
		return
	}
	w, incarnation := a.client.world, n.incarnation
	id := ident.ShardID(target.Shard)
	target.Epoch.Generation = max(target.Epoch.Generation, w.pd.generation(id))
	call, merged := a.operation.request(target), a.operation.merged
	if merged {
		a.mergeWithOthers(n, call)
	}
	arrivedAt := n.reached(id).index
	n.submit(&store.Request{Call: call, Respond: func(_ *store.Request, r *kvpb.Response) {
		if n.incarnation != incarnation || !n.up() {
			return
		}
		if merged {
			r = a.ownPart(call, r)
		}
		w.mark('R', uint64(n.id), r.Id, uint64(r.GetError().GetReason()))
		if a.operation.call != nil && r.GetError() == nil {
			w.checker.checkRouted(n, call, r, arrivedAt)
		}
		a.checkResponse(n, id, r)
		w.after(w.between(50*microsecond, 2*millisecond), func() { a.receive(try, r) })
	}})
	n.kick()
}

// checkResponse checks a response at the moment when the simulated store sends it, before the network can delay or
// lose it.
func (a *attempt) checkResponse(n *node, from ident.ShardID, r *kvpb.Response) {
	if c := a.operation.call; c != nil {
		if r.GetError() == nil {
			c.unsynced = append(c.unsynced, unsyncedResponse{n, from, n.respondsFrom(from).index, n.world.now})
		}
		return
	}
	if txn := r.GetTxn(); txn != nil {
		a.client.world.checker.checkTransfer(a.operation, txn)
	}
	if r.GetError() == nil {
		told := *a.operation
		told.answer, told.shard = r, from
		a.operation.returned = sentResponse{by: n, at: a.client.world.now, answer: r}
		a.client.world.checker.checkApplied(n, &told)
		a.client.world.checker.checkDurable(n, from, a.client.world.checker.shownTo(&told), &told)
	}
}

// receive handles a response; nil means that the request was not delivered.
func (a *attempt) receive(try int, r *kvpb.Response) {
	if try != a.tries {
		return
	}
	c, o := a.client, a.operation
	o.lastError = r.GetError()
	switch d := r.GetError(); {
	case r != nil && d == nil:
		o.answer = r
		c.leaders[a.to] = a.at.id
		a.end(answered)
	case r == nil || d.Kind == kvpb.Kind_KIND_REFUSED:
		a.retry(d)
	case o.session != nil && d.Reason != kvpb.Reason_REASON_SESSION_EXPIRED:
		a.open = true
		a.retry(d)
	default:
		a.end(unknown)
	}
}

// retry sends an operation again. That must be safe: either the last try had no effect, or the operation has a session.
func (a *attempt) retry(d *kvpb.ErrorDetail) {
	c, o, w := a.client, a.operation, a.client.world
	if o.effect != 0 && !a.open {
		w.fail("%v was refused (%s) after it took effect", o, d.GetMessage())
	}
	delete(c.leaders, a.to)
	c.learn(d)
	if hint := d.GetLeader(); hint != nil {
		c.leaders[a.to] = ident.StoreID(hint.Store)
	}
	if d.GetReason() == kvpb.Reason_REASON_NOT_AN_INTEGER {
		w.fail("%v: %s", o, d.Message)
	}
	if w.now-o.began > o.retryTimeout() || c.stopped || (o.kind == scan && !w.pd.records[a.to-1].Serves()) {
		if a.open {
			a.end(unknown)
			return
		}
		a.end(refused)
		return
	}
	a.tries++
	try := a.tries
	w.after(w.between(2*millisecond, 15*millisecond), func() {
		if try == a.tries {
			a.send()
		}
	})
}

func (a *attempt) timeOut(try int) {
	if try != a.tries {
		return
	}
	delete(a.client.leaders, a.to)
	if a.operation.session != nil {
		a.open = true
		a.retry(nil)
		return
	}
	a.end(unknown)
}

func (a *attempt) end(f outcome) {
	c, o, w := a.client, a.operation, a.client.world
	// A response is accepted only if it belongs to the current try. Advance the count, so that late responses are
	// ignored.
	a.tries++
	o.ended, o.outcome = w.now, f
	w.mark('O', uint64(o.number), uint64(f), o.effect)
	w.tracef("client %d: %v ends as %v", c.number, o, f)
	w.checker.checkEnd(o)
	if s := o.observedOrZero(); s.absent || s.version != 0 {
		if o.kind == remove && s.effect {
			s = observation{absent: true}
		}
		c.known[o.key] = s
	}
	a.then(o)
}

func (o *operation) observedOrZero() observation {
	if o.outcome != answered {
		return observation{}
	}
	return o.observed()
}

func (f outcome) String() string {
	return [...]string{"pending", "answered", "refused", "unknown"}[f]
}
