package pd

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/events"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
)

// The type "term" holds a placement driver's state for one period of leadership. It includes the in-memory model of
// the cluster, and the handle through which the leader writes to etcd. The driver creates a new term each time it
// wins an election.
type term struct {
	// ctx is cancelled when this driver stops leading. Calling term.end cancels ctx, and so gives up the leadership.
	ctx context.Context
	end context.CancelCauseFunc

	metaTerm *meta.Term
	cluster  meta.Cluster
	// relocation says whether the placement drivers have started with their old data at new addresses. If so, they
	// may be running on copied disks, and the recorded addresses of stores cannot be trusted.
	//
	// The field is constant. After changing the value in etcd, the driver steps down, and the next leader reads the
	// new value.
	relocation meta.Relocation
	log        *slog.Logger
	metrics    *metrics
	processes  *processReports

	// registry is the lock that must be held while changing the record of a store. It makes etcd and the in-memory
	// copy (term.view) get the changes in the same order. Waiting for it can take as long as a write to etcd. So the
	// lock is a channel, which lets a waiter give up.
	registry chan struct{}
	// policy is the access policy that etcd stores. It changes only while the lock term.registry is held.
	policy atomic.Pointer[access.Policy]
	// switchBegan is when a namespace last began to switch its layout. The lock "registry" guards it.
	switchBegan time.Time
	// A newly elected driver waits for a first report from every store. "informed" becomes true once the schedulers
	// can see all those reports, or the driver gives up waiting.
	informed atomic.Bool
	// work signals to the coordinator's goroutine that there may be something to do.
	work chan struct{}
	// timing holds default timeouts, such as how long a store may be silent before it counts as disconnected. The
	// cluster's settings can override them.
	timing cluster.Timing
	// Other goroutines send a function to this channel to have the coordinator run it.
	calls chan func(*coordinator)
	// placementIssues lists the problems in placing replicas that the schedulers cannot repair by themselves. The
	// coordinator's goroutine keeps it up to date.
	placementIssues atomic.Pointer[[]health.Issue]
	backups         backupReports
	mode            reportedMode
	keptCalls       keptCalls
	timeResetAsked  atomic.Pointer[time.Time]
	copies          storeCopies
	offers          storeOffers
	events          events.Log

	mu sync.Mutex
	// view is the driver's in-memory state of the cluster. It is guarded by mu, which is never held during I/O.
	view *cluster.View
	// replacedUntil has pdpb.NamespaceStatus.ReplacedUntil for the ID of each namespace. It is guarded by mu.
	replacedUntil map[uint64]uint64
	// verifier schedules the checks that all replicas of a shard hold the same data. It is guarded by the field mu.
	verifier *cluster.Verifier

	// These wake gRPC streams when there is something new to send. "routes" wakes the WatchRoutes streams, and
	// "instructions" wakes the stores' heartbeat streams.
	routes, instructions notifier
	// routerStates wakes the calls that wait for routers to confirm a change of the access policy.
	routerStates notifier
}

// openTerm loads the state of a newly elected driver from etcd. That state has no reports from stores yet. So the
// driver bases its instructions and recoveries only on reports that arrive after its election.
func openTerm(ctx context.Context, end context.CancelCauseFunc, s *Server, metaTerm *meta.Term) (*term, error) {
	if err := metaTerm.Prepare(ctx); err != nil {
		return nil, err
	}
	if err := s.importFormerEtcd(ctx, metaTerm); err != nil {
		return nil, err
	}
	c, err := s.ensureCluster(ctx, metaTerm)
	if err != nil {
		return nil, err
	}
	if err := s.awaitFloor(ctx, metaTerm, c.ID); err != nil {
		return nil, err
	}
	policy, err := metaTerm.ReadAccess(ctx)
	if err != nil {
		return nil, err
	}
	t := &term{
		ctx:       ctx,
		end:       end,
		metaTerm:  metaTerm,
		cluster:   c,
		log:       s.log.With("term", metaTerm.Number()),
		metrics:   s.metrics,
		processes: &s.processes,
		registry:  make(chan struct{}, 1),
		work:      make(chan struct{}, 1),
		calls:     make(chan func(*coordinator)),
		view:      cluster.New(c.ID, c.Settings, metaTerm.Number(), time.Now()),
	}
	if err := t.copies.load(ctx, metaTerm); err != nil {
		return nil, err
	}
	if err := t.raiseToFloor(ctx); err != nil {
		return nil, err
	}
	if t.copies.uncopied, err = metaTerm.Uncopied(ctx); err != nil {
		return nil, err
	}
	if t.relocation, err = s.recordRelocation(ctx, metaTerm); err != nil {
		return nil, err
	}
	if err := t.backups.load(ctx, metaTerm); err != nil {
		return nil, err
	}
	if err := t.mode.load(ctx, metaTerm); err != nil {
		return nil, err
	}
	if err := t.loadEvents(ctx, s.config.Name); err != nil {
		return nil, err
	}
	verifications, err := metaTerm.ReadVerifications(ctx)
	if err != nil {
		return nil, err
	}
	t.verifier = cluster.NewVerifier(t.view, verifications)
	t.timing = s.config.timing
	t.view.SetTiming(t.timing)
	// Load the durability settings before any call is served. A store may register at once, and the response must
	// contain them.
	durability, err := metaTerm.ReadDurability(ctx)
	if err != nil {
		return nil, err
	}
	t.view.Durability().Apply(durability.Plan)
	for _, issue := range ignoredFlags(s.candidate(), c.Settings, t.durabilityPlan()) {
		t.log.Warn(issue.String())
	}
	t.setPolicy(policy)
	if s.config.AdminPasswordFile != "" && !policy.Enabled {
		t.log.Warn("ignoring --admin-password-file, which applies only at cluster creation; run miructl auth enable")
	}
	for _, w := range s.securityWarnings(t.policy.Load()) {
		t.log.Warn(w.What, "remedy", w.Todo)
	}
	return t, nil
}

// withView calls the function with the driver's in-memory state of the cluster, and holds t.mu meanwhile.
func (t *term) withView(do func(*cluster.View)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	do(t.view)
}

// updateDrivers copies the list of placement drivers into the in-memory cluster state. It reads the list while
// it holds the lock on that state, so an older list cannot overwrite a newer one.
func (t *term) updateDrivers(s *Server) {
	t.withView(func(v *cluster.View) {
		if e := s.election.Load(); e != nil {
			v.SetPDs(e.Addrs())
			v.SetDrivers(driversOf(e))
			v.SetAbsentDrivers(s.absentDrivers())
		}
	})
	t.routes.notify()
}

// wakeCoordinator signals the coordinator's goroutine that there may be work to do. It never blocks.
func (t *term) wakeCoordinator() {
	select {
	case t.work <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// runOnCoordinator runs a function on the coordinator's goroutine and returns its error.
func (t *term) runOnCoordinator(ctx context.Context, do func(*coordinator) error) error {
	done := make(chan error, 1)
	select {
	case t.calls <- func(c *coordinator) { done <- do(c) }:
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return meta.ErrDeposed
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return meta.ErrDeposed
	}
}

// holdRegistry takes the lock t.registry, which is needed to change store records. After success, the caller must
// call the returned function to release the lock.
func (t *term) holdRegistry(ctx context.Context) (release func(), err error) {
	select {
	case t.registry <- struct{}{}:
		return func() { <-t.registry }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, meta.ErrDeposed
	}
}
