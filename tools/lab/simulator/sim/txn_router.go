package sim

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// router simulates one router process, using the product's own logic from router/routing. Package transact decides
// which requests a transaction sends. Packages routes and retry decide where each request goes and when it is
// retried.
type router struct {
	bank        *bank
	number      int
	cache       routes.Cache
	retries     *retry.Config
	coordinator *transact.Coordinator
	forgetter   transact.Forgetter
	session     *session.Session

	// skew is how far the simulated router's wall clock is ahead, in ms. To make up for it, the router adds
	// "correction" to the timestamps of its writes. The router learns the correction when a shard rejects a
	// timestamp.
	skew, correction int64
	dead             bool
	frozenUntil      Time
}

// forgetEvery is how often a simulated router sends TxnForget, which lets shards delete the commit records of
// finished transactions.
const forgetEvery = 30 * millisecond

func (b *bank) startRouter(number int) {
	b.sessions++
	r := &router{bank: b, number: number, session: session.New(b.sessions), skew: pick(b.World, b.routerSkews...)}
	r.coordinator = transact.NewCoordinator(transact.Config{
		Limit: b.limit.duration(), MaxPause: (20 * millisecond).duration(), ResolveAfter: lockWait.duration(),
		Random: b.rng.Uint64,
	})
	r.retries = retry.Config{
		Routes: &r.cache, Reachable: func(id ident.StoreID) bool { return b.nodes[id-1].up() }, Random: b.rng.Uint64,
		FirstBackoff: time.Millisecond, MaxBackoff: 30 * time.Millisecond, LeaderlessAfter: tryTimeout.duration(),
	}.WithDefaults()
	b.routers[number] = r
	r.watchRoutes()
}

// after schedules an event in this simulated router. The event is delayed while the router is paused, and dropped if
// the router has crashed.
func (r *router) after(d Time, do func()) {
	r.bank.after(d, func() {
		switch {
		case r.dead:
		case r.frozenUntil > r.bank.now:
			r.after(r.frozenUntil-r.bank.now, do)
		default:
			do()
		}
	})
}

func (r *router) now() time.Time {
	return r.bank.wallTime().Add(time.Duration(r.skew) * time.Millisecond)
}

// until returns the delay until the router's clock shows t.
func (r *router) until(t time.Time) Time {
	return Time((t.Sub(r.now()) + time.Microsecond - 1) / time.Microsecond)
}

// die crashes the simulated router, and schedules its restart. Requests that it has already sent stay in flight.
func (r *router) die() {
	b := r.bank
	if r.dead {
		return
	}
	r.dead = true
	b.mark('K', uint64(r.number))
	b.tracef("router %d dies", r.number)
	b.after(b.between(5*millisecond, 100*millisecond), func() { b.startRouter(r.number) })
}

func (r *router) freeze(d Time) {
	r.bank.tracef("router %d freezes for %v", r.number, d)
	r.frozenUntil = max(r.frozenUntil, r.bank.now+d)
}

// mayFail crashes or pauses the simulated router at random, between two steps of a transaction.
func (r *router) mayFail() {
	switch b := r.bank; {
	case b.odds(b.faults.death):
		r.die()
	case b.odds(b.faults.freeze):
		r.freeze(b.between(20*millisecond, 400*millisecond))
	}
}

// watchRoutes copies the placement driver's routing table to the simulated router at random intervals. Errors are
// only traced, because a driver that has just started may have no table yet.
func (r *router) watchRoutes() {
	b := r.bank
	if err := r.cache.Apply(proto.CloneOf(b.pd.newest().view.Routes(nil, b.wallTime()))); err != nil {
		b.tracef("router %d: %v", r.number, err)
	}
	r.after(b.between(30*millisecond, 250*millisecond), r.watchRoutes)
}

func (r *router) ready() bool { return !r.dead && r.cache.Table() != nil }

// stamp returns the session fields that let a shard recognize a retry of the write. It takes their timestamp from the
// simulated router's clock.
func (r *router) stamp(write *session.Write) *kvpb.Session {
	s := proto.CloneOf(write.Stamp())
	s.FirstSentMs = uint64(r.now().UnixMilli() + r.correction)
	return s
}

// transact runs a transaction or an atomic batch.
func (r *router) transact(c *bankCall, request *kvpb.Request, respond func(*kvpb.Response)) {
	call := transact.Call{Request: request, Deadline: r.now().Add(r.bank.callTimeout().duration()), Options: c.options}
	run := &machineRun{router: r, call: c, respond: respond}
	if request.Session == nil && c.writes() {
		write := r.session.Begin()
		request.Session, call.OwnSession, run.done = r.stamp(write), true, write.End
	}
	call.Wake = func() {
		r.bank.counts.Turns++
		r.after(0, run.advance)
	}
	run.machine = r.coordinator.Begin(call)
	run.advance()
}

// resolve frees a lock that has blocked a request for too long. If the lock's transaction has committed, resolve
// completes it. Otherwise resolve aborts it (X7).
func (r *router) resolve(lock *kvpb.TxnLock) {
	r.bank.counts.Resolved++
	(&machineRun{router: r, machine: r.coordinator.Resolve(lock)}).advance()
}

// announced delivers a store's list of abandoned transactions to a random simulated router, which then finishes them
// (X9). The list is lost if that router has crashed.
func (b *bank) announced(list *kvpb.Response) {
	r, list := pick(b.World, b.routers...), proto.CloneOf(list)
	if r == nil {
		return
	}
	r.after(b.hop(), func() {
		if !r.ready() {
			return
		}
		for _, item := range list.GetOpenTxns().GetTxns() {
			if resolver := r.coordinator.Adopt(item); resolver != nil {
				b.counts.Adopted++
				(&machineRun{router: r, machine: resolver}).advance()
			}
		}
	})
}

// forget queues a finished transaction for the next TxnForget request.
func (r *router) forget(a *kvpb.TxnAttempt) {
	if r.forgetter.Len() == 0 {
		r.after(r.bank.between(0, forgetEvery), func() {
			for _, s := range r.forgetter.Flush(r.now().Add(r.bank.limit.duration()), r.cache.Table()) {
				r.launch(&flight{step: s, respond: func(*kvpb.Response) {}, moved: func(*kvpb.ErrorDetail) {}})
			}
		})
	}
	r.forgetter.Add(a)
}

// machineRun drives one real transact.Machine in a simulated router until it is done. The machine either runs a
// client's transaction, or cleans up a transaction that seems abandoned.
type machineRun struct {
	router  *router
	machine transact.Machine
	call    *bankCall // the client's call; nil if the router is only cleaning up another call's transaction
	respond func(*kvpb.Response)
	done    func() // if set, called when the state machine is done
	ended   bool
}

func (m *machineRun) advance() {
	r := m.router
	if m.ended || r.dead {
		return
	}
	work := m.machine.Next(r.now(), r.cache.Table())
	for _, s := range work.Steps {
		m.send(s)
	}
	for _, wake := range work.Wake {
		wake()
	}
	if work.Result != nil && !r.dead {
		m.respond(work.Result.Response)
	}
	for _, lock := range work.Resolve {
		r.resolve(lock)
	}
	if work.Forget != nil {
		r.forget(work.Forget)
	}
	if !work.WakeAt.IsZero() {
		r.after(r.until(work.WakeAt), m.advance)
	}
	m.ended = work.Done
	if m.ended && m.done != nil {
		m.done()
	}
}

func (m *machineRun) send(s *transact.Step) {
	m.router.launch(&flight{
		step: s, call: m.call,
		respond: func(response *kvpb.Response) {
			m.machine.Answered(s, response)
			m.advance()
		},
		moved: func(doubt *kvpb.ErrorDetail) {
			m.machine.Moved(s, doubt)
			m.advance()
		},
	})
}
