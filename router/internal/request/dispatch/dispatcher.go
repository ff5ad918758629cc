package dispatch

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// Config configures a Dispatcher. It has no defaults: router.Config holds and validates them.
type Config struct {
	Routes *routes.Cache
	Stores Stores
	// Local, if not nil, is the store in this process.
	Local LocalStore
	// Claims, if not nil, holds back the writes that would make a Redis script start again.
	Claims Claims
	// MaxInflight and MaxInflightBytes bound the admitted requests.
	MaxInflight      int
	MaxInflightBytes int64
	// Memory makes the dispatcher's budgets count towards the router's memory ceiling. It may be the zero value.
	Memory memory.Accounts
	// UnreadResponses is the memory budget for responses that clients have not read. Gets of large values wait while
	// little of that budget is free.
	UnreadResponses *budget.Budget
	// QueueOf returns the budget that counts the slots of a request's queue in its listener, or nil. Requests in a
	// backoff may take only a part of those slots.
	QueueOf func(context.Context) *budget.Budget
	// SlowRequest is the threshold of the slow log. Zero or less disables it.
	SlowRequest time.Duration
	// WriteInterval is the least time between messages that carry writes to stores. With zero, each write is sent at
	// once.
	WriteInterval time.Duration
	// NoTxnGroups sends each step of a transaction at once, instead of together with the steps of other transactions
	// (X24).
	NoTxnGroups bool
	// AlwaysShareGets lets gets share a Fetch request even under low load, and even right after a shared Fetch has
	// failed. Only router/simtest sets it: with its few clients and many faults, gets would otherwise hardly ever
	// share.
	AlwaysShareGets bool
	// Recorder receives sampled requests and slow requests. It may be nil.
	Recorder *load.Recorder
	// Tracer gets the attempts of traced calls. It may be nil.
	Tracer  *tracing.Tracer
	Log     *slog.Logger
	Metrics prometheus.Registerer
}

// Stores carries calls to the stores. It is a backend.Pool, or the simulated network of router/simtest.
type Stores interface {
	// Send queues a call without blocking. After an error the call had no effect.
	Send(id ident.StoreID, addr string, c *callstream.Call) error
	// Flush sends at once the queued calls that are held back by Call.Delay.
	Flush()
	// Err returns why a store is unavailable, or nil.
	Err(id ident.StoreID) error
}

// Dispatcher starts a flight for each request. A flight is the request with all its attempts. The Dispatcher holds
// what flights share: routes, connections, the router's session and the admission limits. It never retries; each
// flight does that for itself.
//
// It is safe for concurrent use and has no goroutine. The router owns the routes and the connections, and keeps them
// up to date.
type Dispatcher struct {
	cache   *routes.Cache
	pool    Stores
	local   LocalStore       // may be nil
	claims  Claims           // may be nil
	session *session.Session // deduplicates the writes of clients that have no session

	retries     *retry.Config
	coordinator *transact.Coordinator
	groups      *txnGroups
	background  background
	gets        getQueue

	admission     admission
	largeValues   largeValueLimiter
	largeWrites   *budget.Window
	throttle      *throttle
	writeInterval *writeInterval

	metrics  *metrics
	recorder *load.Recorder
	slow     *slowLog
	tracer   *tracing.Tracer
	closed   atomic.Bool
}

// New returns a Dispatcher and registers its metrics.
func New(c Config) *Dispatcher {
	groupDelay := maxGroupDelay
	if c.NoTxnGroups {
		groupDelay = 0
	}
	reachable := func(id ident.StoreID) bool { return c.Stores.Err(id) == nil }
	d := &Dispatcher{
		cache:       c.Routes,
		pool:        c.Stores,
		local:       c.Local,
		claims:      c.Claims,
		session:     session.New(rand.Uint64()),
		retries:     retry.Config{Routes: c.Routes, Reachable: reachable, Random: rand.Uint64}.WithDefaults(),
		coordinator: transact.NewCoordinator(transact.Config{Random: rand.Uint64}),
		groups:      newTxnGroups(groupDelay, c.Stores.Flush),
		gets:        getQueue{always: c.AlwaysShareGets},
		admission: admission{
			requests: budget.Budget{Max: int64(c.MaxInflight)},
			bytes:    budget.Budget{Max: c.MaxInflightBytes},
			waiting:  budget.Budget{Max: int64(c.MaxInflight)},
			keyWaits: budget.Shared{Max: maxWaitBytes},
			queueOf:  c.QueueOf,
		},
		largeValues:   largeValueLimiter{window: budget.NewWindow(maxLargeBytes), unread: c.UnreadResponses},
		largeWrites:   budget.NewWindow(writeWindowBytes),
		throttle:      newThrottle(),
		writeInterval: newWriteInterval(c.WriteInterval, c.Stores.Flush),
		metrics:       newMetrics(c.Metrics),
		recorder:      cmp.Or(c.Recorder, load.NewRecorder(time.Now())),
		slow:          newSlowLog(c.Log, max(0, c.SlowRequest)),
		tracer:        c.Tracer,
	}
	d.admission.bytes.Join(c.Memory.Requests)
	d.admission.keyWaits.Join(c.Memory.KeyWaits)
	d.admission.register(c.Metrics)
	return d
}

// Start sends a request to the shards of its keys. The request must have passed request.Check, and ctx must carry a
// guard.Caller. The callback is called exactly once, possibly before Start returns, and must not block.
func (d *Dispatcher) Start(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	switch batch := req.GetBatchWrite(); {
	case batch.GetAtomic(), req.GetTxn() != nil:
		d.startAtomic(ctx, req, deadline, respond)
	case batch != nil:
		d.startBatch(ctx, req, deadline, respond)
	default:
		d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond})
	}
}

// StartInternal is like Start, for a request that the router makes on behalf of scripts and other jobs. All its
// keys must have one hash. Only the options FailFast and CostlyFor apply. The response includes the work that
// stores have reported, so that the caller can charge it to a quota.
func (d *Dispatcher) StartInternal(ctx context.Context, req *kvpb.Request, o transact.Options, deadline time.Time, respond func(*kvpb.Response)) {
	d.launch(&flight{
		dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond,
		attempts: retry.Attempts{FailFast: o.FailFast}, costlyFor: o.CostlyFor, reportsWork: true,
	})
}

// Routes returns the current route table, or NOT_READY if the router has not received a table yet.
func (d *Dispatcher) Routes() (*routes.Table, *kvpb.ErrorDetail) {
	table := d.cache.Table()
	if table == nil {
		return nil, kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "this router has no routes yet: is a placement driver running?")
	}
	return table, nil
}

// Inflight counts the admitted requests.
func (d *Dispatcher) Inflight() int64 { return d.admission.requests.Used() }

// Reject counts a request or connection that a listener's own limit turned away, and returns its
// BUSY error.
func (d *Dispatcher) Reject(cause Cause, retryAfterMS uint32, format string, args ...any) *kvpb.ErrorDetail {
	return d.admission.reject(cause, retryAfterMS, format, args...)
}

// CountRejection counts a rejection as Reject does. It is for a listener that builds the error itself.
func (d *Dispatcher) CountRejection(cause Cause) { d.admission.count(cause) }

// Close makes every request fail at its next attempt. Attempts that are under way end when the router closes its
// connections to the stores.
func (d *Dispatcher) Close() { d.closed.Store(true) }

// launch admits a flight and starts its first attempt. It also checks permissions, because every client request
// passes through here on its way to a store.
func (d *Dispatcher) launch(f *flight) {
	f.name = request.Name(f.req)
	if f.name == "" {
		f.respond(kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "this router does not know the kind of the request")))
		return
	}
	if f.req.GetLargeTxn() != nil { // The commit of a job with very many keys is counted like any other commit (X30).
		f.name = "txn"
	}
	f.began = time.Now()
	f.beginTrace()
	f.caller = guard.From(f.ctx)
	f.hold = f.caller.HoldNamespace()
	if latest := f.began.Add(maxRetryTime); f.deadline.After(latest) {
		f.deadline = latest
	}
	f.begin()
	f.bytes = int64(f.req.SizeVT())
	ops, keys := request.Parts(f.req)
	f.keys = int32(max(1, keys))
	f.memory = int(f.bytes) + ops*opBytes
	// Authorize before admission, because the check may wait for a password to be hashed.
	denied := f.authorize(guard.NoWait)
	mustWait := denied == guard.ErrMustWait
	if denied == nil || mustWait {
		denied = d.admit(f)
	}
	if denied != nil {
		f.fail(denied)
		return
	}
	f.admitted = true
	if mustWait {
		f.beginQuotaWait()
		return
	}
	f.attemptAfterClaims()
}

// admit takes an admission slot for a flight. It never refuses a write that is resent after a split while the outcome
// of an earlier attempt is unknown. Only the response to the new attempt can tell whether the write took effect.
func (d *Dispatcher) admit(f *flight) *kvpb.ErrorDetail {
	if f.attempts.Doubt != nil {
		d.admission.force(f.memory)
		return nil
	}
	return d.admission.acquire(f.memory, f.isLargeWrite())
}

// release frees the admission slots of a flight that has ended.
func (d *Dispatcher) release(f *flight) {
	f.reservation.Settle()
	f.hold.Release()
	if f.admitted {
		d.admission.release(f.memory)
	}
	if f.waiting {
		d.admission.endWait(f.ctx)
	}
}

// record releases the admission slot of a finished flight and updates the metrics.
func (d *Dispatcher) record(f *flight, r *kvpb.Response) {
	f.reservation.AddDeliveries(f.req, r)
	d.release(f)
	if f.step != nil {
		return // a step is recorded only as part of its whole transaction
	}
	if f.attempts.Kind.Held() {
		d.metrics.recordHeld(f, r)
		return
	}
	if r.GetError() == nil && f.caller.Metered() {
		f.caller.ChargeResponse(r.SizeVT())
	}
	if pick, ok := d.recorder.Pick(int(f.keys)); ok {
		f.sample(pick, r)
	}
	s := f.stages()
	d.metrics.record(f, r, s)
	if d.slow.isSlow(s) {
		d.metrics.slow.Inc()
		d.slow.record(f, r, s)
	}
}
