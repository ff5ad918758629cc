package pd

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var outdatedIssue = health.Issue{
	What: "the placement drivers have older records than the stores, so they give no instructions and no routes",
	Todo: "`miructl pd recover` takes the records from the stores (docs/operations/placement-driver.md)",
}

// Each store keeps a copy of etcd's records, so that a lost or outdated etcd can be detected and rebuilt (R51).
// storeCopies tracks the state of these copies while this driver leads.
type storeCopies struct {
	// history lists the drivers' recent leadership terms. The driver needs it to tell whether a store's copy of
	// etcd's records is newer than etcd. The field "outdated" is true if an earlier leader has found such a copy.
	// Neither field changes while this driver leads.
	history  meta.History
	outdated bool
	// vouched is the time when enough stores had confirmed that etcd is up to date. It is nil until then. Each store
	// keeps a copy of etcd's records, and counts as a confirmation if etcd has everything in that copy.
	vouched atomic.Pointer[time.Time]

	mu sync.Mutex
	// saved holds, for each connected store, the version of etcd's records that the store has synced to its disk.
	// Stores that keep no copy of the records are left out.
	saved   map[*copyFeed]uint64
	changed notifier
	// Each store keeps a copy of etcd's records, and the driver checks that the copy is not newer than etcd. checked
	// holds the IDs of the stores that have passed. The value is false if the copy was unexpectedly empty, and so
	// proves nothing about etcd. One check per store is enough, because all later updates of its copy come from this
	// driver.
	checked map[uint64]bool
}

func (c *storeCopies) load(ctx context.Context, from *meta.Term) (err error) {
	if c.history, err = from.ExtendHistory(ctx); err != nil {
		return err
	}
	c.saved, c.checked = map[*copyFeed]uint64{}, map[uint64]bool{}
	c.outdated, err = from.Outdated(ctx)
	return err
}

// checkCurrent refuses the call of a store or router if this driver's etcd records are outdated. That store or router
// keeps serving its clients, and calls again later.
func (c *storeCopies) checkCurrent() error {
	if c.outdated {
		return status.Error(codes.Unavailable, outdatedIssue.String())
	}
	return nil
}

// awaitVouched waits until the driver knows whether etcd was restored from old data. To find out, the driver compares
// etcd with the copies of the records that stores keep.
//
// Call it before sending the access policy to a router. An old policy could have authentication off, or accept a
// revoked password.
func (c *storeCopies) awaitVouched(ctx context.Context, t *term) error {
	for {
		changed := t.routes.listen()
		var hasShards bool
		t.withView(func(v *cluster.View) { hasShards = v.Bootstrapped() })
		if !hasShards || c.outdated || c.vouched.Load() != nil {
			// Stop waiting once the driver knows whether etcd's records are up to date. A new cluster without shards
			// need not wait at all. Outdated records are no error here, because checkCurrent reports them separately.
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-t.ctx.Done():
			return meta.ErrDeposed
		}
	}
}

// await waits until every connected store has saved the current version of etcd's records to disk. Call it before
// acknowledging a change, so that the change survives the loss of etcd. It gives up silently after confirmTimeout, or
// halfway to the deadline of ctx if that is sooner.
func (c *storeCopies) await(ctx context.Context, t *term) {
	wait := confirmTimeout
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	snapshot, err := t.metaTerm.Snapshot(ctx)
	if err != nil {
		// If etcd cannot be read, do not wait for the stores to save its records. They will still get the records
		// with their next heartbeats.
		return
	}
	t.instructions.notify()
	for ctx.Err() == nil {
		changed := c.changed.listen()
		if c.allHave(snapshot.Version()) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (c *storeCopies) allHave(version uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, saved := range c.saved {
		if saved < version {
			return false
		}
	}
	return true
}

// covers reports whether etcd's records are at least as up to date as the copy of them that a store has saved.
func (c *storeCopies) covers(store uint64, saved *pdpb.RecordsCopy) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, checked := c.checked[store]
	return checked && saved.GetTermNonce() == 0 || c.history.Covers(saved)
}

// note remembers which version of etcd's records a store has saved. The caller must have checked that the store's
// copy is not newer than etcd. When enough stores have passed that check, etcd counts as up to date, and c.vouched is
// set.
func (c *storeCopies) note(f *copyFeed, saved *pdpb.RecordsCopy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if saved != nil {
		c.saved[f] = saved.Version
	}
	_, checked := c.checked[f.store.Store]
	if checked && c.vouched.Load() != nil {
		return
	}
	t := f.term
	t.withView(func(v *cluster.View) {
		// The store's copy of the records is not newer than etcd. Count that as a confirmation that etcd is up to
		// date, unless the copy is empty. Releases up to 0.4 make no copies, so always count the store if it or the
		// cluster is that old.
		if !checked {
			c.checked[f.store.Store] = saved == nil || saved.Version != 0 || v.Level() <= level.Namespaces
		}
		if c.vouched.Load() == nil && v.Vouched(c.checked, !t.policy.Load().Enabled()) {
			c.vouched.Store(new(time.Now()))
			t.routes.notify()
		}
	})
}

// copyFeed keeps one store's copy of etcd's records up to date, through that store's heartbeat stream.
type copyFeed struct {
	store *pdpb.RegisterRequest
	term  *term
	// trusted is true if the store's copy of etcd's records may include the user accounts and their password hashes.
	trusted bool
	// sent is the version of etcd's records that was last sent to the store. Only the goroutine that sends the
	// heartbeat responses uses it.
	sent   uint64
	wanted atomic.Bool // set if the store keeps a copy of etcd's records, and so needs updates
}

// Each store keeps a copy of etcd's records, and reports the copy's version in its heartbeats. observe records that
// version, and enables updates of the copy. It fails if the copy is newer than etcd, because such a copy must not be
// overwritten.
//
// Call observe before handling the rest of the heartbeat. Otherwise the store could get an instruction without the
// records on which it is based.
func (f *copyFeed) observe(saved *pdpb.RecordsCopy) error {
	t, c := f.term, &f.term.copies
	if !c.covers(f.store.Store, saved) {
		return t.refuseNewerRecords(f.store)
	}
	c.note(f, saved)
	f.wanted.Store(saved != nil)
	c.changed.notify()
	return nil
}

// close is called when the store's heartbeat stream ends. After some changes, the driver waits until all connected
// stores have saved a copy of etcd's records. close removes this store from that set. Do not call f.observe
// afterwards.
func (f *copyFeed) close() {
	c := &f.term.copies
	c.mu.Lock()
	delete(c.saved, f)
	c.mu.Unlock()
	c.changed.notify()
}

// next returns the etcd records that have changed since the last response to this store. The store uses them to
// update its copy. The result may be empty.
//
// Choose the response's instructions before calling next. The store then gets each instruction together with the
// records on which it is based.
func (f *copyFeed) next() (*pdpb.RecordsCopy, error) {
	if !f.wanted.Load() {
		return &pdpb.RecordsCopy{}, nil
	}
	snapshot, err := f.term.metaTerm.Snapshot(f.term.ctx)
	if err != nil || snapshot.Version() == f.sent {
		return &pdpb.RecordsCopy{}, err
	}
	update := snapshot.Since(f.sent)
	f.sent = update.Version
	if f.trusted {
		return update, nil
	}
	return update, meta.Image(update.Records).EditAccess(withoutUsers)
}
