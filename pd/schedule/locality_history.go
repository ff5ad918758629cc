package schedule

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
)

// Locality says which stores are near the traffic of each shard, and since when. It lasts for a term. The zero value
// is empty, and each value is immutable, so a forecast can use it on another goroutine.
//
// Three schedulers move leaders, and none may undo the work of another:
//
//   - "locality" moves a leader nearer to its traffic only if "hot" would leave it there. It may move other leaders
//     away to make room (locality_headroom.go).
//   - "leaders" evens out the numbers of leaders. It moves only those that do not end up farther from their traffic
//     (see Holds).
//   - "hot" ignores distance, as do repairs, drains, administrators and the moves off unfit stores.
//
// Delays filter out noise. A store must be nearer than the leader for localityWait before the leader moves. In
// contrast, a single observation of nearby traffic keeps a leader in place for localityHold. So a new driver, which
// has no history, leaves the leaders where the former driver put them. If traffic keeps shifting, the pause between
// moves grows.
type Locality struct {
	// labels are the placement labels to which each Nearness refers.
	labels  []string
	routers []locatedRouter
	shards  map[ident.ShardID]affinity
}

// locatedRouter is a router together with its nearness to each store, in the order of Snapshot.Stores.
type locatedRouter struct {
	cluster.RouterInfo
	nearness []placement.Nearness
}

// affinity records how near each voter of one shard is to the shard's traffic.
type affinity struct {
	// leader is the store that led the shard when the voters' nearness was compared with the leader's.
	leader ident.StoreID
	voters []voterAffinity
	// moves counts the recent moves of the leader toward the shard's traffic. The field movedAt is the time of the
	// last move.
	moves   int
	movedAt time.Time
}

// voterAffinity says how near one voter is to its shard's traffic. It exists only for voters on connected stores.
type voterAffinity struct {
	store ident.StoreID
	origin
	// nearerSince is when the store became nearer to the traffic than the leader, or zero if the store is not nearer.
	// The field fartherAt is when the store was last farther away than the leader.
	nearerSince, fartherAt time.Time
}

// origin is the narrowest location of a store (its process, machine or failure domain) whose routers send most of a
// shard's requests.
type origin struct {
	nearness placement.Nearness
	share    float64
	// unreachable is set if a router that uses the shard has no direct connection to the store.
	unreachable bool
}

// Observe returns a new Locality that takes the given cluster snapshot into account. It should be called about once a
// second.
func (l Locality) Observe(snap *cluster.Snapshot, rules placement.Rules) Locality {
	next := Locality{labels: rules.Labels, shards: make(map[ident.ShardID]affinity, len(l.shards))}
	for _, r := range snap.Origins.Routers {
		if len(r.Traffic.Rates) > 0 {
			next.routers = append(next.routers, locatedRouter{r, placement.Locate(r.Traffic, snap.Stores, rules.Labels)})
		}
	}
	for i := range snap.Shards {
		sh := &snap.Shards[i]
		a, known := l.shards[sh.ID]
		traffic := next.trafficOf(sh.ID)
		switch {
		case !known && traffic.rate < localityFloor:
		case sh.Leader == 0 || !snap.Settled:
			next.shards[sh.ID] = a
		default:
			next.shards[sh.ID] = a.ledBy(sh.Leader.Store(), snap.At).observe(snap, sh, traffic)
		}
	}
	return next
}

// ledBy returns the affinity updated for the shard's current leader. If the leader has changed, for whatever reason,
// the result drops the comparisons of the voters with the former leader.
func (a affinity) ledBy(leader ident.StoreID, now time.Time) affinity {
	if now.Sub(a.movedAt) > 2*longestLocalityPause {
		a.moves = 0
	}
	if leader == a.leader {
		return a
	}
	if v := a.voter(leader); v.nearer() && !now.Before(a.dueAt(v)) {
		a.moves++
		a.movedAt = now
	}
	a.leader, a.voters = leader, nil
	return a
}

func (a affinity) observe(snap *cluster.Snapshot, sh *cluster.ShardInfo, traffic shardTraffic) affinity {
	leader := traffic.originAround(snap, a.leader)
	voters := make([]voterAffinity, 0, len(sh.Peers))
	for i := range sh.Peers {
		store := snap.Store(sh.Peers[i].Store())
		if store == nil || !store.Connected() || !sh.Peers[i].Votes() {
			continue
		}
		before := a.voter(store.ID)
		v := voterAffinity{store: store.ID, origin: traffic.originAround(snap, store.ID), fartherAt: before.fartherAt}
		switch {
		case v.nearness > leader.nearness:
			v.nearerSince = cmp.Or(before.nearerSince, snap.At)
		case v.nearness < leader.nearness:
			v.fartherAt = snap.At
		}
		voters = append(voters, v)
	}
	a.voters = voters
	return a
}

// voter returns how near the voter on the given store is to the traffic, or the zero value if that store was not
// observed.
func (a affinity) voter(store ident.StoreID) voterAffinity {
	for _, v := range a.voters {
		if v.store == store {
			return v
		}
	}
	return voterAffinity{}
}

func (v voterAffinity) nearer() bool { return !v.nearerSince.IsZero() }

// dueAt is the time from which the leader may move to a nearer voter.
func (a affinity) dueAt(v voterAffinity) time.Time {
	due := v.nearerSince.Add(localityWait)
	if a.moves == 0 {
		return due
	}
	pause := min(firstLocalityPause<<min(a.moves-1, 10), longestLocalityPause)
	if end := a.movedAt.Add(pause); end.After(due) {
		return end
	}
	return due
}

// Holds reports whether a shard's leader should stay in place, because a transfer to the given store would take the
// leader farther from its present or recent traffic.
func (l Locality) Holds(sh *cluster.ShardInfo, to ident.StoreID, now time.Time) bool {
	a, leader := l.shards[sh.ID], sh.Leader.Store()
	v := a.voter(to)
	return v.store != 0 && (v.nearness < a.voter(leader).nearness || a.leader == leader && now.Sub(v.fartherAt) < localityHold)
}

// holdsLeader reports whether the leader is nearer to the shard's present or recent traffic than at least one other
// voter.
func (l Locality) holdsLeader(sh *cluster.ShardInfo, now time.Time) bool {
	return slices.ContainsFunc(l.shards[sh.ID].voters, func(v voterAffinity) bool { return l.Holds(sh, v.store, now) })
}

// shardTraffic is what the routers report for one shard. Rates are in requests per second.
type shardTraffic struct {
	parts []routerRate
	// rate is estimated from the routers' samples. The field variance is the sampling variance of that estimate.
	rate, variance float64
}

type routerRate struct {
	router *locatedRouter
	rate   float64
}

func (l Locality) trafficOf(shard ident.ShardID) (t shardTraffic) {
	for i := range l.routers {
		r := &l.routers[i]
		if rate := float64(r.Traffic.Rates[uint64(shard)]); rate > 0 {
			t.parts = append(t.parts, routerRate{r, rate})
			t.rate += rate
			t.variance += rate * float64(r.Traffic.RatePerSample)
		}
	}
	return t
}

// originAround tries ever wider locations of a store, from its process to its widest failure domain. It returns the
// first whose routers send a clear majority of the requests.
func (t shardTraffic) originAround(snap *cluster.Snapshot, store ident.StoreID) (o origin) {
	at := snap.Place(store)
	if at < 0 || t.rate < localityFloor {
		return o
	}
	var rates [placement.SameProcess + 1]float64
	for _, p := range t.parts {
		if at < len(p.router.nearness) { // the store may have joined since the observation
			rates[p.router.nearness[at]] += p.rate
		}
		o.unreachable = o.unreachable || slices.Contains(p.router.Unreachable, store)
	}
	inside := 0.0
	for n := placement.SameProcess; n > 0; n-- {
		inside += rates[n]
		outside := t.rate - inside
		if inside >= localityShare*t.rate && inside-outside >= localityDeviations*math.Sqrt(t.variance) {
			o.nearness, o.share = n, inside/t.rate
			break
		}
	}
	return o
}
