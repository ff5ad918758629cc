package pd

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
)

// term is a leadership: the right to write, and what is believed meanwhile.
type term struct {
	// ctx ends with the term, and end ends it.
	ctx context.Context
	end context.CancelCauseFunc

	won     *meta.Term
	cluster meta.Cluster
	log     *slog.Logger
	metrics *metrics

	// registry is held, as a token, by who changes promised stores: the view
	// must hear of their changes in order. It is a channel and not a mutex
	// because etcd is written meanwhile.
	registry chan struct{}
	// work wakes the keeper.
	work chan struct{}
	// timing is that of the view, unless a person set it otherwise.
	timing cluster.Timing
	// asked are things to be done by the keeper, between its turns.
	asked chan func(*keeper)
	// placementFindings are what placement cannot mend by itself, as of the last
	// pass.
	placementFindings atomic.Pointer[[]cluster.Finding]

	mu   sync.Mutex
	view *cluster.View // under mu, which is never held during I/O

	// Rung when watchers of routes, or stores waiting for orders, should look.
	routes, orders bell
}

// openTerm reads what was promised. Belief starts empty: orders and formations
// rest on reports that come in this term.
func openTerm(ctx context.Context, end context.CancelCauseFunc, s *Server, won *meta.Term) (*term, error) {
	c, err := won.EnsureCluster(ctx, s.config.settings())
	if err != nil {
		return nil, err
	}
	t := &term{
		ctx:      ctx,
		end:      end,
		won:      won,
		cluster:  c,
		log:      s.log.With("term", won.Revision()),
		metrics:  s.metrics,
		registry: make(chan struct{}, 1),
		work:     make(chan struct{}, 1),
		asked:    make(chan func(*keeper)),
		view:     cluster.New(c.ID, c.Settings, won.Revision(), time.Now()),
	}
	t.timing = s.config.timing
	t.view.SetTiming(t.timing)
	t.warnOfOtherSettings(s.config)
	return t, nil
}

// warnOfOtherSettings says so if flags ask for what can no longer be had.
func (t *term) warnOfOtherSettings(c Config) {
	asked, kept := c.settings(), t.cluster.Settings
	if asked.Shards != kept.Shards || asked.InitialStores != kept.InitialStores {
		t.log.Warn("flags differ from the settings with which the cluster was made; the settings count",
			"shards", kept.Shards, "not", asked.Shards, "initial_stores", kept.InitialStores, "not", asked.InitialStores)
	}
	// A cluster that an older release made has none, and withstands what the
	// defaults do.
	if kept.Durability != nil && !proto.Equal(asked.Durability, kept.Durability) {
		t.log.Warn("flags ask for another durability than that with which the cluster was made, which counts",
			"durability", kept.Durability, "not", asked.Durability)
	}
	if asked.Reads.GetLease() != kept.Reads.GetLease() {
		t.log.Warn("--reads-lease differs from that with which the cluster was made, which counts", "reads_lease", kept.Reads.GetLease())
	}
}

// see runs do on the view.
func (t *term) see(do func(*cluster.View)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	do(t.view)
}

// lookWhoLives takes in which placement drivers there are. It looks while it
// holds the view, so of two looks the one that saw more wins.
func (t *term) lookWhoLives(electorate *atomic.Pointer[meta.Electorate]) {
	t.see(func(v *cluster.View) {
		if e := electorate.Load(); e != nil {
			v.SetPDs(e.Addrs())
			v.SetDrivers(driversOf(e))
		}
	})
	t.routes.ring()
}

// wakeKeeper has the keeper look for work.
func (t *term) wakeKeeper() {
	select {
	case t.work <- struct{}{}:
	default: // it is awake already
	}
}

// ask has the keeper do something between its turns, and returns its error.
func (t *term) ask(ctx context.Context, do func(*keeper) error) error {
	answer := make(chan error, 1)
	select {
	case t.asked <- func(k *keeper) { answer <- do(k) }:
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return meta.ErrDeposed
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return meta.ErrDeposed
	}
}

// holdRegistry waits for its turn to change promised stores. The caller must
// call release if it gets it.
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
