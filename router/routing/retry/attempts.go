// Package retry decides where a router sends each attempt of a request, and what to do after a failure.
//
// It sends nothing, starts no goroutine and reads no clock. Package dispatch or the simulator carries out the
// decisions. The package's only side effect is to update the route cache when a response reveals a leader or a split.
//
//	to change                               edit
//	which replica is tried                  attempts.go
//	which replica is near, or is avoided    nearest.go
//	which errors are retried, and how soon  decide.go
//	the times and the numbers of retries    config.go
package retry

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/request"
)

// Kind says how a request is served.
type Kind uint8

// The kinds of requests.
const (
	// Ordinary requests go to the leader of their shard, or to any replica if they are stale reads.
	Ordinary Kind = iota
	// AtStore requests go to one fixed store, even if another store leads the shard or the shard has split.
	AtStore
	// FeedPage is a long poll for a shard's latest changes. The store delays its response until there is a change.
	FeedPage
	// KeyWait is a Wait request, which asks the store to respond once a given key has changed.
	KeyWait
)

// Held reports whether requests of this kind are long polls, whose response a store may delay until some data
// changes.
func (k Kind) Held() bool { return k == FeedPage || k == KeyWait }

// Attempts is the state of one request over all its attempts. The request's sender owns this state.
//
// All attempts of a write carry the same session and sequence number, so the shard applies one attempt and answers
// the others with the stored outcome. Once an attempt may have taken effect, only an outcome from the shard's log can
// tell what happened to the write. A later refusal says nothing about the earlier attempt (R36).
type Attempts struct {
	// The sender sets these fields before the first attempt.
	Kind Kind
	// HoldsLocks is set if the request belongs to a transaction that holds locks. The request then fails instead of
	// waiting for another lock or for a leader. Waiting would block other requests, and could deadlock (X3).
	HoldsLocks bool
	// FailFast makes the request fail instead of waiting if its shard has no leader. It is for requests whose wait
	// would hold up unrelated commands. A write that may already have been applied waits anyway (X26).
	FailFast bool
	// OwnSession is true if the write uses the router's session instead of a client's. The session includes a
	// timestamp, which a store may refuse as wrong. The router may correct the timestamp and retry only in its own
	// session.
	OwnSession bool
	// First, if not zero, is the store that the sender has chosen for a stale read, by Config.Nearest or as the leader.
	First ident.StoreID

	// Doubt is the error of an attempt that may have taken effect, or nil if there was none. If this request repeats
	// the writes of an earlier request, the sender may copy that request's Doubt here.
	Doubt *kvpb.ErrorDetail
	// LastErr is why the last attempt has failed. It is nil until an attempt fails.
	LastErr *kvpb.ErrorDetail
	// Route and Store say where the last attempt was sent.
	Route *routes.Route
	Store ident.StoreID
	// Count is the number of attempts so far, except those for which no store was known.
	Count int

	request      *kvpb.Request
	write, stale bool
	// atNearFollower is true if the last attempt went to a follower because it is near.
	atNearFollower bool

	backoffs int
	// failed counts the failed attempts since the known leader changed. The count selects the next replica to try.
	failed int
	// "hinted", if not zero, overrides the choice of store for the next attempt. Usually it is the leader that a
	// refusal has named. Attempts.Repeat sets it too. followedHint is true if the last attempt used such an override.
	hinted       ident.StoreID
	followedHint bool
	// fastRetries counts the consecutive retries that were made without a backoff.
	fastRetries uint8
	faults      uint8
	// While a new shard elects its first leader, as after a split, the request retries with short backoffs.
	// shortBackoffs counts them, to enforce maxShortBackoffs.
	shortBackoffs uint8
}

// Begin initializes the state for a request. It must be called before all other methods.
func (a *Attempts) Begin(r *kvpb.Request) {
	a.request = r
	a.write = request.Writes(r)
	a.stale = request.Stale(r) != nil
}

// Writes reports whether the request may write, and so needs a session.
func (a *Attempts) Writes() bool { return a.write }

// Choose sets a.Store for the next attempt. It returns false if the shard has no store. The first attempt goes to the
// leader, or for a stale read to the nearest replica. After a failure, Choose tries the leader named in the refusal, or
// else the next replica. If the route shows a new leader, it starts over with that leader.
func (a *Attempts) Choose(c *Config, route *routes.Route) bool {
	if !route.SameLeader(a.Route) {
		a.failed, a.hinted = 0, 0
	}
	a.Route = route
	a.Store = route.Candidate(a.failed)
	a.followedHint = a.hinted != 0
	if a.followedHint {
		a.Store = a.hinted
		a.hinted = 0
	}
	a.atNearFollower = false
	if a.Count == 0 && a.stale {
		a.chooseForStaleRead(c)
	}
	if a.Store == 0 {
		return false
	}
	a.Count++
	return true
}

// chooseForStaleRead replaces the leader in a.Store by the nearest replica, or by a random one if none is near.
func (a *Attempts) chooseForStaleRead(c *Config) {
	// A merged scan reads several shards of one store. It must go to that store, because others may lack some of them.
	merged := a.request.GetScanPage().GetOthers() != nil
	near := a.First
	if near == 0 && !merged {
		near = c.Nearest(a.Route)
	}
	switch stores := a.Route.Stores; {
	case near == 0 && !merged && len(stores) > 0:
		a.Store = stores[c.Random()%uint64(len(stores))]
	case near != 0 && near != a.Route.Leader && c.Origin.admit(near):
		a.Store, a.atNearFollower = near, true
	}
}

// Repeat prepares to send a read again, for example because the first response omitted a large value. It makes a
// stale read return to the replica that has just answered, because another replica might be too far behind.
func (a *Attempts) Repeat() {
	if a.stale {
		a.hinted = a.Store
	}
}

// Succeeded updates the route cache after a successful attempt: it marks the responding store as the shard's leader.
// It does nothing if the response does not prove leadership, as with a stale read.
func (a *Attempts) Succeeded(c *Config, r *kvpb.Response) {
	a.noteAnswer(c)
	if a.needsLeader() && !request.Unconfirmed(a.request) && !leavesOut(r, a.Route.Shard) {
		c.Routes.Confirm(a.Route, a.Store)
	}
}

func leavesOut(r *kvpb.Response, shard ident.ShardID) bool {
	return slices.Contains(r.GetScanPage().GetLeftOut(), uint64(shard)) || slices.Contains(r.GetCounters().GetLeftOut(), uint64(shard))
}

func (a *Attempts) needsLeader() bool { return a.Kind == Ordinary && !a.stale }

// Failure returns the error to give the client when the request has failed with d. If d is a refusal but an earlier
// attempt may have taken effect, it returns that attempt's "outcome unknown" error instead.
func (a *Attempts) Failure(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	if a.Doubt != nil && d.Kind == kvpb.Kind_KIND_REFUSED {
		d = a.Doubt
	}
	if d.Shard == 0 && a.Route != nil {
		d.Shard = uint64(a.Route.Shard)
	}
	return d
}
