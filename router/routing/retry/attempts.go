// Package retry decides where a router sends each attempt of a request, and what follows a failed one.
//
// It sends nothing, starts no goroutine and reads no clock: package dispatch carries its decisions out,
// and so does the simulator. Besides the Attempts of the request it changes only the routes, which learn
// of leaders and splits from the responses.
//
//	to change                               edit
//	which replica is tried                  attempts.go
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
	// FeedPage is a request for a page of changes. A store holds it until there is a change.
	FeedPage
	// KeyWait is a Wait, which a store holds until its key changes.
	KeyWait
)

// Held reports whether a store may hold the request for as long as nothing happens.
func (k Kind) Held() bool { return k == FeedPage || k == KeyWait }

// Attempts is the state of one request over all its attempts. The request's sender owns this state.
//
// All attempts of a write carry the same session and sequence number, so the shard applies one attempt and answers
// the others with the stored outcome. Once an attempt may have taken effect, only an outcome from the shard's log can
// tell what happened to the write. A later refusal says nothing about the earlier attempt (R36).
type Attempts struct {
	// The sender sets these fields before the first attempt.
	Kind Kind
	// HoldsLocks is set for a step of a transaction that holds locks. Such a step must wait neither for another lock
	// nor for a leader (X3).
	HoldsLocks bool
	// FailFast is set if other work waits for the request. The request then fails instead of waiting for a shard
	// without a leader, unless an attempt may have taken effect (X26).
	FailFast bool
	// OwnSession is set if the write is in the router's session, so that the router may correct its timestamp.
	OwnSession bool

	// Doubt is the error of an attempt that may have taken effect, or nil. The sender may set it from an earlier
	// request with the same writes.
	Doubt *kvpb.ErrorDetail
	// LastErr is why the last attempt has failed. It is nil until an attempt fails.
	LastErr *kvpb.ErrorDetail
	// Route and Store say where the last attempt was sent.
	Route *routes.Route
	Store ident.StoreID
	// Count counts the attempts that had a store to go to.
	Count int

	request      *kvpb.Request
	write, stale bool

	backoffs int
	// failed counts the failed attempts since the known leader changed. The count selects the next replica to try.
	failed int
	// hinted, unless zero, is the store that the next attempt must go to. The field followedHint is set if the last
	// attempt went to such a store.
	hinted       ident.StoreID
	followedHint bool
	// fastRetries counts the latest retries in a row that had no backoff.
	fastRetries uint8
	faults      uint8
	// shortBackoffs counts the backoffs that have awaited the first leader of a shard.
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

// Choose sets a.Store for the next attempt. It returns false if the shard has no store. The leader is tried first.
// After failures, the attempts rotate through the replicas and follow their leader hints, until the known leader
// changes.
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
	// A scan page that merges several shards must go to the leader, whose store is the only one known to have all
	// those shards.
	merged := a.request.GetScanPage().GetOthers() != nil
	if a.Count == 0 && a.stale && !merged && len(route.Stores) > 0 {
		a.Store = route.Stores[c.Random()%uint64(len(route.Stores))]
	}
	if a.Store == 0 {
		return false
	}
	a.Count++
	return true
}

// Repeat must be called before a read that has succeeded is sent again. A stale read then goes to the same
// replica, because another one may be too far behind.
func (a *Attempts) Repeat() {
	if a.stale {
		a.hinted = a.Store
	}
}

// Succeeded records in the routes that the responding store is the leader, unless a deposed leader could have
// given the same response.
func (a *Attempts) Succeeded(c *Config, r *kvpb.Response) {
	if a.needsLeader() && !request.Unconfirmed(a.request) && !slices.Contains(r.GetScanPage().GetLeftOut(), uint64(a.Route.Shard)) {
		c.Routes.Confirm(a.Route, a.Store)
	}
}

func (a *Attempts) needsLeader() bool { return a.Kind == Ordinary && !a.stale }

// Failure returns the error for the client when the request ends with d. A refusal must not hide an
// earlier attempt that may have taken effect.
func (a *Attempts) Failure(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	if a.Doubt != nil && d.Kind == kvpb.Kind_KIND_REFUSED {
		d = a.Doubt
	}
	if d.Shard == 0 && a.Route != nil {
		d.Shard = uint64(a.Route.Shard)
	}
	return d
}
