package pd

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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
	// history lists the drivers' recent periods as leader. With it, the driver can recognise that a store's backup
	// copy of the records is newer than etcd. The field "outdated" is true if an earlier leader has found such a
	// copy. Neither field changes while this driver leads.
	history  meta.History
	outdated bool
	// vouched is the time at which this driver became sure that etcd is up to date, or nil before that. The driver is
	// sure once it has compared etcd with the backup copies of enough stores, and found nothing missing.
	vouched atomic.Pointer[time.Time]

	mu sync.Mutex
	// saved holds, for each connected store, the version of etcd's records that the store has synced to its disk.
	// Stores that keep no copy of the records are left out.
	saved   map[*copyFeed]uint64
	changed notifier
	// The map "checked" has an entry, by ID, for each store whose backup copy of the records is not newer than etcd.
	// The value says whether this counts as evidence that etcd is up to date. An empty copy normally does not. Each
	// store is checked only once, because its later updates all come from this driver.
	checked map[uint64]bool
	// uncopied is true while the stores may never have got a copy (meta.Term.Uncopied).
	uncopied bool
}

func (c *storeCopies) load(ctx context.Context, from *meta.Term) (err error) {
	if c.history, err = from.ExtendHistory(ctx); err != nil {
		return err
	}
	c.saved, c.checked = map[*copyFeed]uint64{}, map[uint64]bool{}
	c.outdated, err = from.Outdated(ctx)
	return err
}

// markCopied ends the time in which an empty copy counts as evidence, once a later leader can do without that.
func (c *coordinator) markCopied(ctx context.Context) error {
	if !c.copies.firstCopiesSaved(c.term) {
		return nil
	}
	if err := c.metaTerm.MarkCopied(ctx); err != nil {
		return err
	}
	c.copies.mu.Lock()
	defer c.copies.mu.Unlock()
	c.copies.uncopied = false
	return nil
}

// firstCopiesSaved reports whether the stores were awaiting their first copies, and enough of them have one now.
func (c *storeCopies) firstCopiesSaved(t *term) (enough bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.uncopied {
		return false
	}
	holders := map[uint64]bool{}
	for f, version := range c.saved {
		if version != 0 {
			holders[f.store.Store] = true
		}
	}
	t.withView(func(v *cluster.View) { enough = v.Vouched(holders, true) })
	return enough
}

// checkCurrent refuses the call of a store or router if this driver's etcd records are outdated. That store or router
// keeps serving its clients, and calls again later.
func (c *storeCopies) checkCurrent() error {
	if c.outdated {
		return status.Error(codes.Unavailable, outdatedIssue.String())
	}
	return nil
}

// awaitVouched waits until the driver knows whether etcd was restored from old data. The driver finds that out by
// comparing etcd with the stores' backup copies.
//
// Call it before sending the access policy to a router. An old policy could turn authentication off, or accept a
// revoked password.
func (c *storeCopies) awaitVouched(ctx context.Context, t *term) error {
	for {
		changed := t.routes.listen()
		if c.isDecided(t) {
			return nil // also if etcd is outdated, because checkCurrent reports that error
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

// isDecided reports whether the cluster is new, or etcd is known to be either up to date or outdated.
func (c *storeCopies) isDecided(t *term) bool {
	if c.outdated || c.vouched.Load() != nil {
		return true
	}
	var hasShards bool
	t.withView(func(v *cluster.View) { hasShards = v.Bootstrapped() })
	return !hasShards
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
	recordSet, err := t.metaTerm.RecordSet(ctx)
	if err != nil {
		// If etcd cannot be read, the version to wait for is unknown, so give up. The stores' backup copies will
		// still be updated with their next heartbeats.
		return
	}
	t.instructions.notify()
	for ctx.Err() == nil {
		changed := c.changed.listen()
		if c.allHave(recordSet.Version()) {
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
	return (checked && saved.GetTermNonce() == 0) || c.history.Covers(saved)
}

// The method "note" saves the version of a store's backup copy of etcd's records. The caller must have checked that
// the copy is not newer than etcd. Once enough stores have passed that check, the method sets c.vouched to declare
// etcd up to date.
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
		// Decide whether this store counts as evidence that etcd is up to date. Normally it needs a non-empty backup
		// copy of etcd's records. Releases up to 0.4 make no such copies, so none is required just after an upgrade
		// from one of them.
		if !checked {
			c.checked[f.store.Store] = saved.GetVersion() != 0 || c.uncopied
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

// observe handles the part of a heartbeat that describes the store's backup copy of etcd's records. It saves the
// copy's version, and starts sending updates. It fails if the copy is newer than etcd, because such a copy must not
// be overwritten.
//
// Call it before handling the rest of the heartbeat. The store must get no instruction before its copy receives
// updates.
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

// close must be called when the store's heartbeat stream ends. The driver then no longer waits for this store to
// update its backup copy of etcd's records. Do not call f.observe afterwards.
func (f *copyFeed) close() {
	c := &f.term.copies
	c.mu.Lock()
	delete(c.saved, f)
	c.mu.Unlock()
	c.changed.notify()
}

// The method "next" returns an update for the store's backup copy of etcd. The update holds the records that have
// changed since the last heartbeat response, and may be empty.
//
// Call it after choosing the response's instructions, so that the update includes all records behind those
// instructions.
func (f *copyFeed) next() (*pdpb.RecordsCopy, error) {
	if !f.wanted.Load() {
		return &pdpb.RecordsCopy{}, nil
	}
	recordSet, err := f.term.metaTerm.RecordSet(f.term.ctx)
	if err != nil || recordSet.Version() == f.sent {
		return &pdpb.RecordsCopy{}, err
	}
	update := recordSet.Since(f.sent)
	f.sent = update.Version
	if f.trusted {
		return update, nil
	}
	return update, meta.Image(update.Records).EditAccess(withoutUsers)
}
