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

// These are the actions that can follow a failed attempt.
const (
	// Fail ends the request without a retry. The sender must report the error that a.Failure(a.LastErr) returns.
	Fail Action = iota
	// GiveUp ends the request as if its deadline had passed. It is chosen when the shard has no leader.
	GiveUp
	// Now makes the next attempt without a backoff, for example because a new leader is known.
	Now
	// Restamp tells the sender to set the write's timestamp to the store's time (LastErr.NowMs), and to retry at
	// once.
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

// AfterError decides whether and when to retry after the error response d, which it may modify. "age" is the time
// since the request began.
func (a *Attempts) AfterError(c *Config, d *kvpb.ErrorDetail, age time.Duration) Decision {
	a.LastErr = d
	a.noteAnswer(c)
	if d.Store == 0 {
		d.Store = uint64(a.Store)
	}
	successors := d.Successors
	// After a split, d.Successors lists the shard's children. Only routers need that list, so remove it before the
	// error can reach a client.
	d.Successors = nil
	switch {
	case d.Reason == kvpb.Reason_REASON_EPOCH_STALE && len(successors) > 0:
		return a.afterSplit(c, successors, age)
	case a.atNearFollower && d.Lock == nil && a.whereAfter(d) != nowhere:
		c.Routes.Hint(a.Route.Shard, d.Leader)
		return a.now(Now)
	case d.Reason == kvpb.Reason_REASON_BUSY:
		return a.afterBusy(c, age)
	case d.Reason == kvpb.Reason_REASON_TOO_STALE && (a.Count == 1 || a.followedHint):
		// The replica is too far behind for this stale read. Retry at once: the retry of a stale read goes to the
		// leader.
		return a.now(Now)
	case Mistimed(d) && a.OwnSession && a.Doubt == nil && a.fastRetries < maxFastRetries:
		return a.now(Restamp)
	}
	return a.afterOtherError(c, age)
}

// Mistimed reports whether a store has refused a write because of the write's timestamp. The error is CLOCK_SKEW, or
// SESSION_EXPIRED if a slow clock makes a new write look old. The write may be sent again with the store's time,
// unless an earlier attempt may have taken effect.
func Mistimed(d *kvpb.ErrorDetail) bool {
	return d.Reason == kvpb.Reason_REASON_CLOCK_SKEW || (d.Reason == kvpb.Reason_REASON_SESSION_EXPIRED && d.NowMs > 0)
}

// afterSplit handles a store's response that the shard has split. It replaces the shard by its children in the route
// table, and normally retries at once (S19).
func (a *Attempts) afterSplit(c *Config, successors []*kvpb.Successor, age time.Duration) Decision {
	if err := c.Routes.Split(a.Route.Shard, successors); err != nil {
		a.LastErr.Message += "; " + err.Error()
	}
	if parts.PinOf(a.Route).Route(c.Routes.Table()) != nil {
		// The store has reported a split, but the route table has rejected the report and kept the parent shard. The
		// store may be out of date, for example if the split was undone. Try another store after a backoff.
		return a.later(c, otherStore, 0, age)
	}
	// Retry at once with the new routes. Reset fastRetries, so that a split does not use up the limited number of
	// immediate retries. This cannot loop forever, because each reset needs another split.
	a.fastRetries = 0
	return a.now(Now)
}

// afterBusy decides whether to retry after the error BUSY. If a transaction's lock has blocked the request, the error
// names that lock. Before a retry, afterBusy returns the lock in Decision.Lock. It also removes the lock from the
// error, because clients must not see locks (X21).
func (a *Attempts) afterBusy(c *Config, age time.Duration) Decision {
	d := a.LastErr
	// Do not retry if the request's transaction holds locks, or if the store is shedding load. Two kinds of requests
	// are retried despite load shedding:
	//   - a write that an earlier attempt may have applied, because its outcome is still needed
	//   - a CutStep request, which helps to take a snapshot of all shards
	if a.HoldsLocks || (d.IsShed() && a.Doubt == nil && a.request.GetCutStep() == nil) {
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
		// This error is the write's real result, from the shard's log. So the outcome of earlier attempts is no
		// longer in doubt.
		a.Doubt = nil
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

// target says where to retry a request after an error: at the same store, at another store, or nowhere.
type target uint8

const (
	nowhere target = iota
	sameStore
	otherStore
)

// whereAfter returns where to retry a request after an error.
//
// A write with an unknown outcome is retried only if the cause was a lost leader or connection. That retry is safe,
// because the shard recognizes duplicates. Reads and refused requests have had no effect, so retrying them is always
// safe.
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
	case kvpb.Reason_REASON_TOO_STALE, // only followers return this, so another store can serve the read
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

// hasBetterRoute reports whether the route table has learned of a better destination since the last attempt was sent.
// Either the shard has been replaced, or its leader was unknown and has turned out to be another store.
func (a *Attempts) hasBetterRoute(c *Config) bool {
	if a.Kind == AtStore {
		return false
	}
	now := parts.PinOf(a.Route).Route(c.Routes.Table())
	return now == nil || (a.Route.Leader == 0 && now.Leader != 0 && now.Leader != a.Store)
}

// noteHint directs the next attempt to the leader that a refusal has named (the hint). The request may have tried
// that store already. Another try is still worthwhile, because the store may have become leader since.
//
// A request never follows two hints in a row, so that it cannot bounce between two stores that name each other.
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

// AfterUnsent decides whether and when to retry a request that the router could not send. The argument "why" is the
// cause. Its Kind must be KIND_REFUSED, since an unsent attempt has no effect.
func (a *Attempts) AfterUnsent(c *Config, why *kvpb.ErrorDetail, age time.Duration) Decision {
	a.LastErr = why
	return a.later(c, a.whereAfter(why), 0, age)
}

func (a *Attempts) now(action Action) Decision {
	a.fastRetries++
	return Decision{Action: action}
}

func (a *Attempts) later(c *Config, where target, atLeast, age time.Duration) Decision {
	if a.atNearFollower {
		return a.now(Now) // the leader is next
	}
	if where == otherStore && a.givesUp(c, age) {
		return Decision{Action: GiveUp}
	}
	if a.Kind == KeyWait {
		atLeast = max(atLeast, keyWaitBackoff)
	}
	a.fastRetries = 0
	// Incrementing a.failed makes the next attempt go to the next replica. Do so if the error calls for another
	// store. Once the request has left the known leader (a.failed > 0), do so after any error.
	if where == otherStore || a.failed > 0 {
		a.failed++
	}
	wait := max(atLeast, a.nextBackoff(c, where))
	a.backoffs++
	return Decision{Action: Later, Wait: wait}
}

// givesUp reports whether the request must fail rather than wait for its shard to elect a leader. Only requests with
// HoldsLocks or FailFast give up, and only if the route is marked as leaderless. givesUp sets that mark once any
// request has searched for a leader for longer than c.LeaderlessAfter.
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
	return a.HoldsLocks || (a.FailFast && a.Doubt == nil)
}

// nextBackoff returns the wait before the next attempt. The wait grows with the number of earlier backoffs. Immediate
// retries are not counted: a routine leader transfer causes several of them, and should not lead to a long wait.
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
