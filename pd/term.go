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

// term is one leadership: the right to write, and the view.
type term struct {
	// ctx ends with the term, and end ends it.
	ctx context.Context
	end context.CancelCauseFunc

	metaTerm *meta.Term
	cluster  meta.Cluster
	// relocation does not change during the term, because cancelling a relocation ends the term.
	relocation meta.Relocation
	log        *slog.Logger
	metrics    *metrics

	// registry serialises changes of store records, which the view must get in order. It is a
	// channel and not a mutex because it is held while writing to etcd.
	registry chan struct{}
	// policy is the access policy in etcd. It changes under registry.
	policy atomic.Pointer[access.Policy]
	// informed is set once the coordinator's snapshot has the reports of all stores, or the wait for them is over.
	informed atomic.Bool
	// work wakes the coordinator.
	work chan struct{}
	// timing is the view's timing, unless settings override it.
	timing cluster.Timing
	// calls queues functions for the coordinator.
	calls chan func(*coordinator)
	// placementIssues are what placement cannot repair by itself, as of the last
	// pass.
	placementIssues atomic.Pointer[[]health.Issue]
	backups         backupReports
	mode            reportedMode
	keptCalls       keptCalls
	copies          storeCopies
	offers          storeOffers

	mu   sync.Mutex
	view *cluster.View // under mu, which is never held during I/O
	// verifier is under mu too.
	verifier *cluster.Verifier

	// These wake route watchers and heartbeat streams.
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
	default: // it is awake already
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

// holdRegistry takes the lock t.registry, which is needed to change store records. Unless it fails, the caller must
// call release.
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
