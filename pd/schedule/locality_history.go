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

// Locality tracks which stores are near the routers that use each shard, and since when. A newly elected driver
// starts with the zero value. A Locality is immutable, so other goroutines may read it.
//
// Three schedulers move leaders, and none may undo the work of another:
//
//   - "hot" moves leaders off stores that are too busy, and ignores the distance to routers.
//   - "locality" moves a leader nearer to its routers, but only if "hot" would leave it there. It may move other
//     leaders away to make room (locality_headroom.go).
//   - "leaders" evens out the numbers of leaders, but never moves a leader farther from its routers (see Holds).
//
// Distance is also ignored in repairs, drains, administrators' requests and moves off stores that are unfit to lead.
//
// A leader moves only after another store has been nearer for the duration localityWait. If traffic keeps shifting,
// the pause between moves grows.
//
// In contrast, a single report from nearby routers keeps a leader in place for the duration localityHold. Well-placed
// leaders thus stay where they are, even under a new driver that has no history.
type Locality struct {
	// labels lists the kinds of location, such as zone and rack, that were used to compare routers with stores.
	labels  []string
	routers []locatedRouter
	shards  map[ident.ShardID]affinity
}

// locatedRouter records how near one router is to each store. The slice is in the order of Survey.Stores.
type locatedRouter struct {
	cluster.RouterInfo
	nearness []placement.Nearness
}

// affinity records how near each voter of one shard is to the routers that send the shard's requests.
type affinity struct {
	// leader is the store that led the shard when the list in "voters" was computed.
	leader ident.StoreID
	voters []voterAffinity
	// moves counts how often the leader has recently moved toward the routers that use the shard. The field movedAt
	// is the time of the last such move.
	moves   int
	movedAt time.Time
}

// voterAffinity says how near one voter is to the routers that send its shard's requests. It exists only for voters
// on connected stores.
type voterAffinity struct {
	store ident.StoreID
	origin
	// nearerSince and fartherAt compare this voter with the leader, by distance to the routers that use the shard:
	//   - nearerSince is the time since which the voter has been nearer. It is zero if the voter is not nearer now.
	//   - fartherAt is the last time at which the voter was farther away.
	nearerSince, fartherAt time.Time
}

// origin says how near one store is to the routers that send most of a shard's requests. "nearness" is the smallest
// area around the store that contains these routers, such as its machine or zone. "share" is the fraction of the
// shard's requests that comes from that area.
type origin struct {
	nearness placement.Nearness
	share    float64
	// unreachable is set if a router that uses the shard has no direct connection to the store.
	unreachable bool
}

// Observe returns a new Locality that takes the given survey into account. It should be called about once a
// second.
func (l Locality) Observe(survey *cluster.Survey, rules placement.Rules) Locality {
	next := Locality{labels: rules.Labels, shards: make(map[ident.ShardID]affinity, len(l.shards))}
	for _, r := range survey.Origins.Routers {
		if len(r.Traffic.Rates) > 0 {
			next.routers = append(next.routers, locatedRouter{r, placement.Locate(r.Traffic, survey.Stores, rules.Labels)})
		}
	}
	for i := range survey.Shards {
		sh := &survey.Shards[i]
		a, known := l.shards[sh.ID]
		traffic := next.trafficOf(sh.ID)
		switch {
		case !known && traffic.rate < localityFloor:
		case sh.Leader == 0 || !survey.Settled:
			next.shards[sh.ID] = a
		default:
			next.shards[sh.ID] = a.ledBy(sh.Leader.Store(), survey.At).observe(survey, sh, traffic)
		}
	}
	return next
}

// ledBy returns a copy of the receiver with the given store as the shard's leader. If the leader has changed, it
// clears the field "voters". That field says which voters are nearer to the routers than the old leader, which no
// longer matters.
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

func (a affinity) observe(survey *cluster.Survey, sh *cluster.ShardInfo, traffic shardTraffic) affinity {
	leader := traffic.originAround(survey, a.leader)
	voters := make([]voterAffinity, 0, len(sh.Peers))
	for i := range sh.Peers {
		store := survey.Store(sh.Peers[i].Store())
		if store == nil || !store.Connected() || !sh.Peers[i].Votes() {
			continue
		}
		before := a.voter(store.ID)
		v := voterAffinity{store: store.ID, origin: traffic.originAround(survey, store.ID), fartherAt: before.fartherAt}
		switch {
		case v.nearness > leader.nearness:
			v.nearerSince = cmp.Or(before.nearerSince, survey.At)
		case v.nearness < leader.nearness:
			v.fartherAt = survey.At
		}
		voters = append(voters, v)
	}
	a.voters = voters
	return a
}

// voter looks up the shard's voter on the given store. The result describes its distance from the routers that use
// the shard. It is the zero value if the voter is unknown.
func (a affinity) voter(store ident.StoreID) voterAffinity {
	for _, v := range a.voters {
		if v.store == store {
			return v
		}
	}
	return voterAffinity{}
}

func (v voterAffinity) nearer() bool { return !v.nearerSince.IsZero() }

// dueAt returns the earliest time at which the leadership may move to v, a voter that is nearer to the routers that
// use the shard.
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

// Holds reports whether a shard's leader should stay near its routers, instead of moving to the given store. The
// result is true if that store is farther from the routers than the leader. It is also true if that was so within the
// last localityHold.
func (l Locality) Holds(sh *cluster.ShardInfo, to ident.StoreID, now time.Time) bool {
	a, leader := l.shards[sh.ID], sh.Leader.Store()
	v := a.voter(to)
	return v.store != 0 && (v.nearness < a.voter(leader).nearness || (a.leader == leader && now.Sub(v.fartherAt) < localityHold))
}

// holdsLeader reports whether moving the shard's leader could take it away from the routers that use the shard. That
// is the case if the leader is, or recently was, nearer to them than some other voter.
func (l Locality) holdsLeader(sh *cluster.ShardInfo, now time.Time) bool {
	return slices.ContainsFunc(l.shards[sh.ID].voters, func(v voterAffinity) bool { return l.Holds(sh, v.store, now) })
}

// shardTraffic is what the routers report for one shard. Rates are in requests per second.
type shardTraffic struct {
	parts []routerRate
	// rate is the shard's requests per second from all routers, estimated from a sample of the requests. "variance"
	// is the statistical variance of that estimate.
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

// originAround works out how near a store is to the source of most of the shard's requests. It looks at ever wider
// areas: the store's process, its machine, and then failure domains such as its rack and zone. It returns the first
// area whose routers send a clear majority of the requests.
func (t shardTraffic) originAround(survey *cluster.Survey, store ident.StoreID) (o origin) {
	at := survey.Place(store)
	if at < 0 || t.rate < localityFloor {
		return o
	}
	var rates [placement.SameProcess + 1]float64
	for _, p := range t.parts {
		if at < len(p.router.nearness) { // a store that joined after the slice was computed has no entry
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
