package routes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Source is the cache's interface to the placement driver. WatchRoutes first delivers the full route table. It then
// delivers each change, until ctx ends. It reconnects by itself.
type Source interface {
	WatchRoutes(ctx context.Context, apply func(*pdpb.RouteUpdate)) error
	// Trouble returns why the placement driver is unreachable, or nil.
	Trouble() error
}

// Cache holds the router's current route table. The zero value is an empty cache.
type Cache struct {
	table atomic.Pointer[Table] // nil until the first full update

	// mu serializes writers, so that no update is lost between reading the table and replacing it.
	mu sync.Mutex
	// reject is why the last update was rejected, or nil if that update was applied.
	reject error
}

// Table returns the current table, or nil before the first update.
func (c *Cache) Table() *Table { return c.table.Load() }

// Cluster returns the ID of the cluster, which is the same in all route tables. It returns zero while there is no
// table.
func (c *Cache) Cluster() ident.ClusterID {
	if t := c.Table(); t != nil {
		return t.Cluster
	}
	return 0
}

// errNoTable means that an incremental update arrived before the cache had a table. That is normal in a new cluster,
// where the first full update has no shards and so yields no table.
var errNoTable = errors.New("the placement driver sent changes before a table")

// Watch applies the updates from the source until ctx ends. It passes each new table to the callback, always from the
// same goroutine.
func (c *Cache) Watch(ctx context.Context, from Source, learned func(*Table), log *slog.Logger) {
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = 50*time.Millisecond, 2*time.Second
	for ctx.Err() == nil {
		err := c.watchOnce(ctx, from, learned, pause)
		if ctx.Err() != nil {
			return
		}
		if !errors.Is(err, errNoTable) {
			log.Warn("restarting the route watch", "cause", err)
		}
		wait(ctx, pause.NextBackOff())
	}
}

// watchOnce applies updates until the source fails or sends an invalid update. The next call starts with a full
// table.
func (c *Cache) watchOnce(ctx context.Context, from Source, learned func(*Table), pause backoff.BackOff) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := from.WatchRoutes(ctx, func(u *pdpb.RouteUpdate) {
		switch err := c.Apply(u); {
		case err == nil:
			pause.Reset()
			learned(c.Table())
		case !u.Full:
			cancel(err)
		}
	})
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// Apply applies an update from the placement driver, unless it would leave a gap in the hash
// space.
func (c *Cache) Apply(u *pdpb.RouteUpdate) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	table := c.table.Load()
	if table == nil && !u.Full {
		return errNoTable
	}
	next, err := table.with(u, time.Now())
	c.reject = err
	if err != nil {
		return fmt.Errorf("route update rejected: %w", err)
	}
	c.table.Store(next)
	return nil
}

// Hint applies a store's leader hint if the hint is newer than the cached route. It reports whether the leader
// changed.
func (c *Cache) Hint(shard ident.ShardID, hint *kvpb.LeaderHint) bool {
	if hint.GetStore() == 0 {
		return false
	}
	leader := ident.StoreID(hint.Store)
	return c.amend(shard, func(r *Route) bool {
		if !newer(hint.Generation, hint.Term, leader, r) {
			return false
		}
		r.setGeneration(hint.Generation)
		r.Leader, r.Term = leader, hint.Term
		r.Leaderless = false
		return true
	})
}

// Confirm records that a store has responded as a shard's leader, and clears the route's Leaderless flag. "was" is
// the route that the request used. If the cached leader or term has changed since then, Confirm does nothing.
//
// Responses carry no Raft term, so the route keeps its old term. Even so, a delayed update cannot bring the old
// leader back, because an update needs a higher term or generation to replace a leader.
func (c *Cache) Confirm(was *Route, leader ident.StoreID) {
	if was.Leader == leader && !was.Leaderless {
		return
	}
	c.amend(was.Shard, func(r *Route) bool {
		unchanged := r.SameLeader(was)
		r.Leader = leader
		r.Leaderless = false
		return unchanged
	})
}

// MarkLeaderless records that a request has looked for the shard's leader without success. The mark is cleared when a
// store responds as leader, or when the router is told of a leader.
func (c *Cache) MarkLeaderless(was *Route) {
	c.amend(was.Shard, func(r *Route) bool {
		changed := !r.Leaderless && r.SameLeader(was)
		r.Leaderless = true
		return changed
	})
}

// amend calls the given function on a copy of a shard's route. If the function returns true, amend publishes the
// copy. It reports whether the cached leader has changed.
func (c *Cache) amend(shard ident.ShardID, change func(*Route) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	table := c.table.Load()
	if table == nil {
		return false
	}
	old := table.Shard(shard)
	if old == nil {
		return false
	}
	next := *old
	if !change(&next) {
		return false
	}
	c.table.Store(table.replacing(&next))
	return next.Leader != old.Leader
}

// Ready returns nil once there are routes. Until then it returns an error that says what is missing.
func (c *Cache) Ready(from Source) error {
	if c.Table() != nil {
		return nil
	}
	if err := from.Trouble(); err != nil {
		return fmt.Errorf("no routes yet: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reject != nil {
		return fmt.Errorf("no routes yet: %w", c.reject)
	}
	return errors.New("no routes yet: waiting for the placement driver")
}

func wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
