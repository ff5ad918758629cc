package dispatch

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
)

func originOf(c Config) *retry.Origin {
	host := func() ident.StoreID {
		if c.Local == nil {
			return 0
		}
		_, store := c.Local.Identity()
		return store
	}
	return &retry.Origin{Labels: c.Labels, Store: host, Now: time.Now}
}

// Nearest returns the store that a stale read of a shard should try first, or zero if no replica is near the router.
func (d *Dispatcher) Nearest(route *routes.Route) ident.StoreID { return d.retries.Nearest(route) }

// attemptDeadline returns when the current attempt ends if it has no answer.
func (f *flight) attemptDeadline() time.Time {
	if !f.attempts.AtNearFollower() {
		return f.deadline
	}
	now := time.Now()
	f.patience = retry.Patience(f.deadline.Sub(now))
	return now.Add(f.patience)
}

// leaveSilentFollower sends a stale read to the leader, if its attempt at a near follower has failed because that store
// is too slow. It reports whether it did.
func (f *flight) leaveSilentFollower(cause error) bool {
	a := &f.attempts
	if !a.AtNearFollower() || (!errors.Is(cause, callstream.ErrDeadline) && !errors.Is(cause, callstream.ErrSlow)) {
		return false
	}
	why := f.detail(kvpb.Reason_REASON_NO_QUORUM, "store %d did not answer for shard %d in time", a.Store, a.Route.Shard)
	f.follow(a.AfterSilence(f.dispatcher.retries, why, f.patience))
	return true
}
