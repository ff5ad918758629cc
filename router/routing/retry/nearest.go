package retry

import (
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/location"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// Origin says where a router runs, so that its stale reads can go to the nearest replica. It is safe for concurrent use.
//
// A near follower is only a shortcut: after any failure there, the read goes to the leader at once. A refusal or a
// broken connection costs little. A store that keeps its connection but does not answer would delay every read, so
// such a store becomes a suspect. It then gets one read in each probeEvery, until it answers one.
type Origin struct {
	// Labels are the router's own.
	Labels map[string]string
	// Store returns the store in whose process the router runs, or zero. That store's labels replace the router's.
	Store func() ident.StoreID
	Now   func() time.Time

	suspects sync.Map // for each suspect's ident.StoreID, the time.Time of its next probe
}

// Nearest returns the store that a stale read of the route should try first. That is a random one among the nearest
// replicas that are in service, or the leader if no near replica is. It returns zero if no replica shares a label with
// the router.
func (c *Config) Nearest(route *routes.Route) ident.StoreID {
	if c.Origin == nil {
		return 0
	}
	table, host := c.Routes.Table(), c.Origin.Store()
	own := table.Labels(host)
	if len(own) == 0 {
		own = c.Origin.Labels
	}
	var chosen ident.StoreID
	var best int
	var ties uint64
	for _, store := range route.Stores {
		nearness, _ := location.Compare(own, table.Labels(store), table.Domains)
		if nearness == 0 {
			continue
		}
		if store == host {
			nearness = len(table.Domains) + 1
		}
		switch {
		case nearness < best:
		case !c.Reachable(store) || c.Origin.avoids(store):
			if best == 0 {
				chosen = route.Leader
			}
		case nearness > best:
			chosen, best, ties = store, nearness, 1
		default:
			ties++
			if c.Random()%ties == 0 {
				chosen = store
			}
		}
	}
	return chosen
}

// avoids reports whether the store is a suspect whose next probe is not due.
func (o *Origin) avoids(store ident.StoreID) bool {
	due, suspect := o.suspects.Load(store)
	return suspect && o.Now().Before(due.(time.Time))
}

// admit reports whether a read may go to the store. For a suspect, that read is the probe.
func (o *Origin) admit(store ident.StoreID) bool {
	due, suspect := o.suspects.Load(store)
	if !suspect {
		return true
	}
	now := o.Now()
	return !now.Before(due.(time.Time)) && o.suspects.CompareAndSwap(store, due, now.Add(probeEvery))
}

// AtNearFollower reports whether the current attempt is a stale read's shortcut to a near follower.
func (a *Attempts) AtNearFollower() bool { return a.atNearFollower }

// Patience returns how long the sender waits for a near follower, if the request has so much time left. The rest is for
// the leader. If the follower has not answered by then, the sender calls AfterSilence.
func Patience(left time.Duration) time.Duration { return min(left/2, maxPatience) }

// AfterSilence sends a read to the leader, after a near follower has not answered it for the given time.
func (a *Attempts) AfterSilence(c *Config, why *kvpb.ErrorDetail, waited time.Duration) Decision {
	a.LastErr = why
	if waited >= minSilence {
		c.Origin.suspects.Store(a.Store, c.Origin.Now().Add(probeEvery))
	}
	return a.now(Now)
}

// noteAnswer clears the suspicion of a near follower that has responded, even with a refusal.
func (a *Attempts) noteAnswer(c *Config) {
	if a.atNearFollower {
		c.Origin.suspects.Delete(a.Store)
	}
}
