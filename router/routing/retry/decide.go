package retry

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
)

// Action is what the sender does after a failed attempt.
type Action uint8

// The actions.
const (
	// Fail ends the request with the error that Attempts.Failure returns for LastErr.
	Fail Action = iota
	// GiveUp ends the request as if its deadline had passed. It is chosen when the shard has no leader.
	GiveUp
	// Now makes the next attempt at once, because something has changed.
	Now
	// Restamp makes the next attempt at once, after the write's timestamp is set to the store's time,
	// LastErr.NowMs.
	Restamp
	// Later makes the next attempt after Decision.Wait.
	Later
)

// Decision says what the sender must do after a failed attempt.
type Decision struct {
	Action Action
	Wait   time.Duration
	// Lock, if set, is the transaction lock that has blocked the request. If the lock is old enough to count as
	// abandoned, the sender starts a transact.Resolver to release it (X7).
	Lock *kvpb.TxnLock
}

// AfterError decides what to do after an error response. It may modify d. The argument age is the time since the
// request began.
func (a *Attempts) AfterError(c *Config, d *kvpb.ErrorDetail, age time.Duration) Decision {
	a.LastErr = d
	if d.Store == 0 {
		d.Store = uint64(a.Store)
	}
	successors := d.Successors
	d.Successors = nil // only routers need the successors and their replica IDs
	switch {
	case d.Reason == kvpb.Reason_REASON_EPOCH_STALE && len(successors) > 0:
		return a.afterSplit(c, successors, age)
	case d.Reason == kvpb.Reason_REASON_BUSY:
		return a.afterBusy(c, age)
	case d.Reason == kvpb.Reason_REASON_TOO_STALE && (a.Count == 1 || a.followedHint):
		return a.now(Now) // the next attempt goes to the leader
	case Mistimed(d) && a.OwnSession && a.Doubt == nil && a.fastRetries < maxFastRetries:
		return a.now(Restamp)
	}
	return a.afterOtherError(c, age)
}

// Mistimed reports whether a write was refused for its timestamp, and may be sent again with the store's time. If no
// earlier attempt can have taken effect, SESSION_EXPIRED only means that the router's clock lags.
func Mistimed(d *kvpb.ErrorDetail) bool {
	return d.Reason == kvpb.Reason_REASON_CLOCK_SKEW || d.Reason == kvpb.Reason_REASON_SESSION_EXPIRED && d.NowMs > 0
}

// afterSplit handles the refusal of a shard that has split. It puts the children into the routes, and retries at
// once (S19).
func (a *Attempts) afterSplit(c *Config, successors []*kvpb.Successor, age time.Duration) Decision {
	if err := c.Routes.Split(a.Route.Shard, successors); err != nil {
		a.LastErr.Message += "; " + err.Error()
	}
	if parts.PinOf(a.Route).Route(c.Routes.Table()) != nil {
		return a.later(c, otherStore, 0, age) // the split was undone, and this store does not know that yet
	}
	// Resetting the count cannot cause an endless loop, because each such refusal raises the route's range version.
	a.fastRetries = 0
	return a.now(Now)
}

// afterBusy decides what to do after a BUSY. The request fails if its transaction holds locks, or if the store is
// shedding load. Any other request is retried. If the error names a lock that has blocked the request, the lock is
// removed from the error, because clients must not see locks (X21).
func (a *Attempts) afterBusy(c *Config, age time.Duration) Decision {
	d := a.LastErr
	// A step of a cut (a consistent snapshot) is retried even if it was shed, until the shard accepts cuts again.
	if a.HoldsLocks || d.IsShed() && a.Doubt == nil && a.request.GetCutStep() == nil {
		return Decision{Action: Fail}
	}
	lock := d.Lock
	d.Lock = nil
	next := a.afterOtherError(c, age)
	next.Lock = lock
	return next
}

func (a *Attempts) afterOtherError(c *Config, age time.Duration) Decision {
	d := a.LastErr
	if d.IsOutcome() {
		a.Doubt = nil // the error came from the shard's log, so it is the write's real result
	}
	if d.Kind == kvpb.Kind_KIND_FAULT {
		a.faults++
	}
	where := a.whereAfter(d)
	if where == nowhere || a.faults == maxFaults {
		return Decision{Action: Fail}
	}
	if d.Kind == kvpb.Kind_KIND_UNKNOWN && a.write {
		a.Doubt = d
	}
	newLeader := c.Routes.Hint(a.Route.Shard, d.Leader)
	if (newLeader || a.hasBetterRoute(c)) && a.fastRetries < maxFastRetries {
		return a.now(Now)
	}
	a.noteHint(c, ident.StoreID(d.Leader.GetStore()))
	return a.later(c, where, time.Duration(d.RetryAfterMs)*time.Millisecond, age)
}

// target is where a request may succeed after an error.
type target uint8

const (
	nowhere target = iota
	sameStore
	otherStore
)

// whereAfter returns where a request may succeed after an error. Reads and refused requests had no effect, and are
// safe to retry. A write with an unknown outcome is safe to retry too, because its session deduplicates it. Such a
// write is not retried after a fault, or once its deadline or session has expired.
func (a *Attempts) whereAfter(d *kvpb.ErrorDetail) target {
	if d.Kind != kvpb.Kind_KIND_REFUSED {
		if a.write && !isResolvable(d) {
			return nowhere
		}
		return otherStore
	}
	switch d.Reason {
	case kvpb.Reason_REASON_BUSY, kvpb.Reason_REASON_EPOCH_STALE:
		return sameStore
	case kvpb.Reason_REASON_TOO_STALE, // never returned by a leader
		kvpb.Reason_REASON_NOT_LEADER, kvpb.Reason_REASON_NO_SHARD,
		kvpb.Reason_REASON_SHUTTING_DOWN, kvpb.Reason_REASON_NO_QUORUM, kvpb.Reason_REASON_NOT_READY:
		return otherStore
	}
	return nowhere
}

// isResolvable reports whether a retry may reveal the outcome of a write.
func isResolvable(d *kvpb.ErrorDetail) bool {
	return d.Kind == kvpb.Kind_KIND_UNKNOWN &&
		(d.Reason == kvpb.Reason_REASON_LEADERSHIP_LOST || d.Reason == kvpb.Reason_REASON_CONNECTION_LOST)
}

// WaitsAtStore reports whether the last attempt reached the right store, but that store could not serve the request
// yet.
func (a *Attempts) WaitsAtStore() bool { return a.whereAfter(a.LastErr) == sameStore }

// hasBetterRoute reports whether the route table has learned of a better destination during the last attempt. That is
// either another shard, or a leader for a shard that had no known leader.
func (a *Attempts) hasBetterRoute(c *Config) bool {
	if a.Kind == AtStore {
		return false
	}
	now := parts.PinOf(a.Route).Route(c.Routes.Table())
	return now == nil || a.Route.Leader == 0 && now.Leader != 0 && now.Leader != a.Store
}

// noteHint remembers a leader hint that did not change the routes. During a leader transfer the hint names the
// transferee, which the request may have tried too early. Only every second attempt follows such a hint, so two
// stores that name each other cannot trap the request.
func (a *Attempts) noteHint(c *Config, leader ident.StoreID) {
	if !a.followedHint && leader != a.Store && slices.Contains(a.Route.Stores, leader) && c.Reachable(leader) {
		a.hinted = leader
	}
}

// AfterLoss decides what to do after an attempt that may have reached the store, but got no response.
func (a *Attempts) AfterLoss(c *Config, why *kvpb.ErrorDetail, age time.Duration) Decision {
	a.LastErr = why
	if a.write {
		a.Doubt = why
	}
	return a.later(c, otherStore, 0, age)
}

// AfterUnsent decides what to do after an attempt that never left the router. The error must be of the kind
// "refused".
func (a *Attempts) AfterUnsent(c *Config, why *kvpb.ErrorDetail, age time.Duration) Decision {
	a.LastErr = why
	return a.later(c, a.whereAfter(why), 0, age)
}

func (a *Attempts) now(action Action) Decision {
	a.fastRetries++
	return Decision{Action: action}
}

func (a *Attempts) later(c *Config, where target, atLeast, age time.Duration) Decision {
	if where == otherStore && a.givesUp(c, age) {
		return Decision{Action: GiveUp}
	}
	if a.Kind == KeyWait {
		atLeast = max(atLeast, keyWaitBackoff)
	}
	a.fastRetries = 0
	if where == otherStore || a.failed > 0 { // Stay with the same store only if it is the known leader.
		a.failed++
	}
	wait := max(atLeast, a.nextBackoff(c, where))
	a.backoffs++
	return Decision{Action: Later, Wait: wait}
}

// givesUp is called after an attempt that has found no leader. It marks the route as leaderless once the search
// has lasted LeaderlessAfter, and reports whether the request must then fail instead of waiting.
func (a *Attempts) givesUp(c *Config, age time.Duration) bool {
	if !a.needsLeader() {
		return false
	}
	if !a.Route.Leaderless {
		if a.failed == 0 || age < c.LeaderlessAfter {
			return false
		}
		c.Routes.MarkLeaderless(a.Route)
	}
	return a.HoldsLocks || a.FailFast && a.Doubt == nil
}

// nextBackoff returns the wait before the next attempt. It grows with the number of earlier backoffs, not of
// attempts, because a leader transfer causes several immediate retries.
func (a *Attempts) nextBackoff(c *Config, where target) time.Duration {
	earlier, longest := a.backoffs-int(a.shortBackoffs), c.MaxBackoff
	switch {
	case where != otherStore:
	case a.Route.AwaitsFirstLeader() && a.shortBackoffs < maxShortBackoffs:
		earlier, longest = int(a.shortBackoffs), min(longest, shortBackoff)
		a.shortBackoffs++
	case earlier < electionBackoffs:
		longest = min(longest, electionBackoff)
	}
	return backoff.Delay(c.FirstBackoff, longest, earlier, c.Random())
}
