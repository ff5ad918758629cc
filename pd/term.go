package pd

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
)

// term holds the state of this driver during one period of leadership: the right to write to etcd, and the view of
// the cluster.
type term struct {
	// ctx is cancelled when the term ends. Calling the field end ends the term.
	ctx context.Context
	end context.CancelCauseFunc

	metaTerm *meta.Term
	cluster  meta.Cluster
	// relocation records the last change of the drivers' addresses. It is constant during the term, because the
	// driver ends the term when it cancels that record.
	relocation meta.Relocation
	log        *slog.Logger
	metrics    *metrics

	// registry is a lock that serialises changes of store records, which the view must get in order. It is held
	// during writes to etcd, so it is a channel, on which a wait can be cancelled.
	registry chan struct{}
	// policy is the access policy that etcd stores. It changes only while the lock in the field registry is held.
	policy atomic.Pointer[access.Policy]
	// informed is set once the coordinator's cluster snapshot has the reports of all stores, or the driver has
	// stopped waiting for these reports.
	informed atomic.Bool
	// work wakes the coordinator.
	work chan struct{}
	// timing holds the timeouts that the view uses unless settings override them.
	timing cluster.Timing
	// calls queues functions for the coordinator.
	calls chan func(*coordinator)
	// placementIssues lists the problems that placement cannot repair by itself, as the coordinator last computed
	// them.
	placementIssues atomic.Pointer[[]health.Issue]
	backups         backupReports
	mode            reportedMode
	keptCalls       keptCalls
	copies          storeCopies
	offers          storeOffers

	mu   sync.Mutex
	view *cluster.View // guarded by the field mu, which is never held during I/O
	// verifier schedules the comparison of replicas. It is guarded by the field mu.
	verifier *cluster.Verifier

	// The field routes wakes the streams that watch routes, and the field instructions wakes the heartbeat streams.
	routes, instructions notifier
	// routerStates wakes the calls that wait for routers to confirm a change.
	routerStates notifier
}

// openTerm reads the records from etcd. The view starts without any store reports, so instructions and new
// generations rest only on reports from this term.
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
	policy, err := metaTerm.ReadAccess(ctx)
	if err != nil {
		return nil, err
	}
	t := &term{
		ctx:      ctx,
		end:      end,
		metaTerm: metaTerm,
		cluster:  c,
		log:      s.log.With("term", metaTerm.Number()),
		metrics:  s.metrics,
		registry: make(chan struct{}, 1),
		work:     make(chan struct{}, 1),
		calls:    make(chan func(*coordinator)),
		view:     cluster.New(c.ID, c.Settings, metaTerm.Number(), time.Now()),
	}
	if err := t.copies.load(ctx, metaTerm); err != nil {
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
	verifications, err := metaTerm.ReadVerifications(ctx)
	if err != nil {
		return nil, err
	}
	t.verifier = cluster.NewVerifier(t.view, verifications)
	t.timing = s.config.timing
	t.view.SetTiming(t.timing)
	// Read the durability plan now. A new store needs it when it registers, which may be before the coordinator has
	// read the records.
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

// withView calls the function with the view, under the view's lock.
func (t *term) withView(do func(*cluster.View)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	do(t.view)
}

// updateDrivers records the live placement drivers. It reads them under the view's lock, so an
// older list cannot overwrite a newer one.
func (t *term) updateDrivers(election *atomic.Pointer[meta.Election]) {
	t.withView(func(v *cluster.View) {
		if e := election.Load(); e != nil {
			v.SetPDs(e.Addrs())
			v.SetDrivers(driversOf(e))
		}
	})
	t.routes.notify()
}

// wakeCoordinator has the coordinator look for work.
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
