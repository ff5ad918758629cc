package dispatch

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// Config configures a Dispatcher. It has no defaults: router.Config holds and validates them.
type Config struct {
	Routes *routes.Cache
	Stores Stores
	// Local is set if the router runs inside a store's process. It lets the dispatcher read from that store directly.
	Local LocalStore
	// Labels say where the router runs. Stale reads go to the nearest replica.
	Labels map[string]string
	// Claims reports the keys that are claimed by Redis scripts. The dispatcher delays writes to those keys, so that
	// the scripts can commit without a conflict. It may be nil.
	Claims Claims
	// Guard judges the gates that requests meet. Without it they are only retried.
	Guard *guard.Guard
	// MaxInflight and MaxInflightBytes bound the admitted requests.
	MaxInflight      int
	MaxInflightBytes int64
	// Memory makes the dispatcher's requests count against the router's overall memory limit. It may be the zero
	// value.
	Memory memory.Accounts
	// UnreadResponses is the memory budget for responses that clients have not read. Gets of large values wait while
	// little of that budget is free.
	UnreadResponses *budget.Budget
	// QueueOf returns a limit for the listener that received a request, given the request's context. The limit
	// applies to waiting requests, such as those in a backoff, so that they cannot fill the listener's queue. A nil
	// result means no limit.
	QueueOf func(context.Context) *budget.Budget
	// SlowRequest is the threshold of the slow log. Zero or less disables it.
	SlowRequest time.Duration
	// WriteInterval is the least time between messages that carry writes to stores. With zero, each write is sent at
	// once.
	WriteInterval time.Duration
	// NoTxnGroups sends each step of a transaction at once, instead of together with the steps of other transactions
	// (X24).
	NoTxnGroups bool
	// AlwaysShare makes the router combine gets into one Fetch request, and transactions into one, even under low
	// load. Only router/simtest sets it. Its simulations have few clients and many faults, so they would otherwise
	// hardly ever test the combining.
	AlwaysShare bool
	// Recorder receives sampled requests and slow requests. It may be nil.
	Recorder *load.Recorder
	// Tracer records a span for each attempt to send a traced request to a store. It may be nil.
	Tracer  *tracing.Tracer
	Log     *slog.Logger
	Metrics prometheus.Registerer
}

// Stores carries calls to the stores. It is a backend.Pool, or the simulated network of router/simtest.
type Stores interface {
	// Send queues a call without blocking. After an error the call had no effect.
	Send(id ident.StoreID, addr string, c *callstream.Call) error
	// Flush immediately sends all calls that are waiting to be batched (see Call.Delay).
	Flush()
	// Err returns why a store is unavailable, or nil.
	Err(id ident.StoreID) error
}

// Dispatcher starts a flight for each request. The Dispatcher holds what flights share: routes, connections, the
// router's session and the admission limits. It never retries; each flight does that for itself.
//
// It is safe for concurrent use and has no goroutine. The router owns the routes and the connections, and keeps them
// up to date.
type Dispatcher struct {
	cache   *routes.Cache
	pool    Stores
	local   LocalStore       // may be nil
	claims  Claims           // may be nil
	session *session.Session // deduplicates the writes of clients that have no session

	guard   *guard.Guard // may be nil
	opening sync.Map     // the IDs of the shards in which a gate is being opened

	retries     *retry.Config
	coordinator *transact.Coordinator
	groups      *txnGroups
	lanes       txnLanes
	background  background
	gets        getQueue

	admission     admission
	largeValues   largeValueLimiter
	largeWrites   *budget.Window
	writeInterval *writeInterval

	metrics  *metrics
	recorder *load.Recorder
	slow     *slowLog
	timeouts timeouts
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
		guard:       c.Guard,
		session:     session.New(rand.Uint64()),
		retries:     retry.Config{Routes: c.Routes, Reachable: reachable, Random: rand.Uint64, Origin: originOf(c)}.WithDefaults(),
		coordinator: transact.NewCoordinator(transact.Config{Random: rand.Uint64}),
		groups:      newTxnGroups(groupDelay, c.Stores.Flush),
		gets:        getQueue{always: c.AlwaysShare},
		lanes:       txnLanes{always: c.AlwaysShare, lanes: map[laneID]*lane{}},
		admission: admission{
			requests: budget.Budget{Max: int64(c.MaxInflight)},
			bytes:    budget.Budget{Max: c.MaxInflightBytes},
			waiting:  budget.Budget{Max: int64(c.MaxInflight)},
			renewals: budget.Budget{Max: int64(max(1, c.MaxInflight/renewalPart))},
			shares:   shares{reserve: budget.Budget{Max: int64(c.MaxInflight / sharePart)}},
			keyWaits: budget.Shared{Max: maxWaitBytes},
			queueOf:  c.QueueOf,
		},
		largeValues:   largeValueLimiter{window: budget.NewWindow(maxLargeBytes), unread: c.UnreadResponses},
		largeWrites:   budget.NewWindow(writeWindowBytes),
		writeInterval: newWriteInterval(c.WriteInterval, c.Stores.Flush),
		metrics:       newMetrics(c.Metrics),
		recorder:      cmp.Or(c.Recorder, load.NewRecorder(time.Now())),
		slow:          newSlowLog(c.Log, max(0, c.SlowRequest)),
		tracer:        c.Tracer,
	}
	d.admission.bytes.Join(c.Memory.Requests)
	d.admission.keyWaits.Join(c.Memory.KeyWaits)
	d.admission.register(c.Metrics)
	d.timeouts.register(c.Metrics)
	return d
}

// Start sends a request to the shards of its keys. The request must have passed request.Check, and ctx must be that of
// an admitted call. The callback is called exactly once, possibly before Start returns, and must not block.
func (d *Dispatcher) Start(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	respond = guard.From(ctx).AuditRestore(req, respond)
	switch batch := req.GetBatchWrite(); {
	case batch.GetAtomic(), req.GetTxn() != nil:
		d.startAtomic(ctx, req, deadline, respond)
	case batch != nil:
		d.startBatch(ctx, req, deadline, respond)
	default:
		d.launch(&flight{dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond})
	}
}

// StartInternal is like Start, for a request that the router makes on behalf of scripts and other jobs. All its keys
// must have one hash. Only the options FailFast, User and FreezeID apply. The response includes the processing
// cost that stores have reported (Response.Work), so that the caller can charge it to a quota.
func (d *Dispatcher) StartInternal(ctx context.Context, req *kvpb.Request, o transact.Options, deadline time.Time, respond func(*kvpb.Response)) {
	d.launch(&flight{
		dispatcher: d, ctx: ctx, req: req, deadline: deadline, respond: respond,
		attempts: retry.Attempts{FailFast: o.FailFast}, userSum: work.UserSum(o.User), freezeID: o.FreezeID, reportsWork: true,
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

// CountRejection records in the metrics that a listener has rejected a request or connection. Unlike Reject, it
// builds no error.
func (d *Dispatcher) CountRejection(cause Cause) { d.admission.count(cause) }

// Close makes every request fail at its next attempt. Attempts that are under way end when the router closes its
// connections to the stores.
func (d *Dispatcher) Close() { d.closed.Store(true) }

// launch checks a request against the router's limits and starts its first attempt. It also checks permissions,
// because every client request passes through here on its way to a store.
func (d *Dispatcher) launch(f *flight) {
	f.name = request.Name(f.req)
	if f.name == "" {
		f.respond(kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "this router does not know the kind of the request")))
		return
	}
	// Report a LargeTxn, which commits a job with very many keys, under the same name as any other transaction (X30).
	if f.req.GetLargeTxn() != nil {
		f.name = "txn"
	}
	// A Fetch outside a transaction is an ordinary read, such as that of a WATCH.
	if f.req.GetFetch() != nil && f.step == nil {
		f.name = "get"
	}
	f.began = time.Now()
	f.beginTrace()
	f.caller = guard.From(f.ctx)
	f.hold = f.caller.HoldNamespace()
	if latest := f.began.Add(maxRetryTime); f.deadline.After(latest) {
		f.deadline = latest
	}
	f.req = d.freshAfterSpread(f.req)
	f.begin()
	f.bytes = int64(f.req.SizeVT())
	ops, keys := request.Parts(f.req)
	f.keys = int32(max(1, keys))
	f.memory = int(f.bytes) + ops*opBytes
	if f.txn != nil {
		f.memory += f.txn.fanOutBytes()
	}
	// Authorize the request before admitting it. Authorizing may wait for a password to be hashed, and the request
	// should not count towards the limit on requests in flight meanwhile.
	denied := f.authorize(guard.NoWait)
	mustWait := denied == guard.ErrMustWait
	if denied == nil || mustWait {
		if user, isClient := f.caller.User(); isClient {
			f.userSum = work.UserSum(user)
		}
		f.findTenant()
		denied = d.admit(f)
	}
	if denied != nil {
		f.fail(denied)
		return
	}
	f.admitted = true
	d.admission.shares.of(f.tenant).Add(1)
	f.caller.NoteRequest(f.req, d.countShards())
	if mustWait {
		f.beginQuotaWait()
		return
	}
	f.attemptAfterClaims()
}

// admit counts a request towards the limits on requests in flight, or refuses it. A write that is resent after a
// split is always admitted if an earlier attempt may have taken effect. Refusing it would leave its outcome unknown.
func (d *Dispatcher) admit(f *flight) *kvpb.ErrorDetail {
	// The requests that wait at a gate may have used up the limits.
	if f.attempts.Doubt != nil || f.req.GetSetGate() != nil || f.takeReserve() {
		d.admission.force(f.memory)
		return nil
	}
	if full := d.admission.tryAcquire(f.memory, f.isLargeWrite()); full != "" && !f.admitInShare() {
		return d.admission.refuse(full, f.isLargeWrite())
	}
	return nil
}

func (d *Dispatcher) release(f *flight) {
	f.reservation.Settle()
	f.hold.Release()
	if f.reserved != nil {
		f.reserved.Release(1)
	}
	if f.admitted {
		d.admission.shares.of(f.tenant).Add(-1)
		d.admission.release(f.memory)
	}
	if f.waiting {
		d.admission.endWait(f.ctx)
	}
}

// record stops counting a finished request towards the router's limits, and updates the metrics.
func (d *Dispatcher) record(f *flight, r *kvpb.Response) {
	f.correctReservation(r)
	d.release(f)
	f.tally()
	if f.step != nil {
		return // Record no metrics for a step of a transaction. The transaction as a whole is recorded instead.
	}
	if f.attempts.Kind.Held() {
		d.metrics.recordHeld(f, r)
		return
	}
	if r.GetError() == nil && f.caller.Metered() {
		f.caller.ChargeFetched(r.SizeVT(), f.attempts.Writes())
	}
	if f.isRenewal() {
		f.caller.ChargeRenewal(int(f.bytes)+r.SizeVT(), f.cost.work)
	}
	if got := r.GetTxn(); got != nil {
		f.caller.NoteSpreadExcess(f.name, layout.ExcessOfBranches(f.req.GetTxn(), got, d.shardOf))
	}
	f.sample(r)
	s := f.stages()
	d.metrics.record(f, r, s)
	if d.slow.isSlow(s) {
		d.metrics.slow.Inc()
		f.keepSlow(r, s)
		d.slow.record(f, r, s)
	}
}
