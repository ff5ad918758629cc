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

// storeCopies tracks, for one term, the copies of etcd's records that the stores keep (R51).
type storeCopies struct {
	// The fields history and outdated do not change during the term. The field outdated is set if an earlier leader
	// has found that a store has newer records than etcd.
	history  meta.History
	outdated bool
	// vouched is when enough stores had confirmed that their copies are no newer than etcd's records. It is nil until
	// then.
	vouched atomic.Pointer[time.Time]

	mu sync.Mutex
	// saved has, for each heartbeat stream, the version of the records that its store has synced. Stores that keep no
	// copy are left out.
	saved   map[*copyFeed]uint64
	changed notifier
	// checked lists the stores whose copy was found to be no newer than etcd. The value is false if a store had no
	// copy that could confirm the records. A listed store needs no further check, because its later copies come from
	// this term.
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

// checkCurrent refuses the call of a store or router if this driver's records are outdated. The caller keeps serving,
// and tries again.
func (c *storeCopies) checkCurrent() error {
	if c.outdated {
		return status.Error(codes.Unavailable, outdatedIssue.String())
	}
	return nil
}

// awaitVouched waits until enough stores have confirmed that etcd's records are current. A router must not get the
// access policy earlier. The records may date from before authentication was enabled or a password was revoked, and
// only a store's copy can show that.
func (c *storeCopies) awaitVouched(ctx context.Context, t *term) error {
	for {
		changed := t.routes.listen()
		var hasShards bool
		t.withView(func(v *cluster.View) { hasShards = v.Bootstrapped() })
		if !hasShards || c.outdated || c.vouched.Load() != nil {
			return nil // if the records are outdated, checkCurrent refuses the router's call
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

// await waits until the connected stores have synced their copies of the current records. A later rebuild from these
// copies then cannot undo an acknowledged change. The wait takes at most half of the caller's remaining time.
func (c *storeCopies) await(ctx context.Context, t *term) {
	wait := confirmTimeout
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	snapshot, err := t.metaTerm.Snapshot(ctx)
	if err != nil {
		return // the stores get the change with their next heartbeats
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

// covers reports whether etcd has every change that a store's copy of the records has.
func (c *storeCopies) covers(store uint64, saved *pdpb.RecordsCopy) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, checked := c.checked[store]
	return checked && saved.GetTermNonce() == 0 || c.history.Covers(saved)
}

// note remembers the version of a store's copy of the records. The caller has checked that the copy is no newer than
// etcd. If enough stores have now passed that check, note marks etcd's records as confirmed.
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
		if !checked { // Stores up to release 0.4 keep no copy of the records, so a store may also count without a copy.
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
	store   *pdpb.RegisterRequest
	term    *term
	trusted bool        // the store may read password hashes
	sent    uint64      // sent is the version of the records that was last sent. The responding goroutine owns it.
	wanted  atomic.Bool // set if the store keeps a copy of the records
}

// observe checks the copy of the records that a store's report describes. It must be called before the report is
// applied. That way every instruction is sent with the records from which it derives, and outdated records never
// replace a store's newer copy.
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

// close stops tracking the store's copy of the records. The method observe must not be called afterwards.
func (f *copyFeed) close() {
	c := &f.term.copies
	c.mu.Lock()
	delete(c.saved, f)
	c.mu.Unlock()
	c.changed.notify()
}

// next returns the records that the store's copy lacks, which may be none. Call it after choosing the store's
// instructions, so that the result includes the records from which the instructions derive.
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
