package schedule

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

// planHot takes traffic off the busiest store if that store is far above the mean. It transfers the leadership of one
// shard to a follower. If no follower is suitable, it moves the leading replica to another store. It handles only one
// shard per call, because the measured traffic takes a while to reflect a move.
func planHot(ps *pass) {
	from, limit := ps.hottest()
	if from < 0 || ps.Accounts[from].Transfers > 0 {
		return
	}
	if i, to := ps.coolByLeader(from, limit); i >= 0 {
		sh := &ps.Shards[i]
		ps.add(i, operation.Of(sh).LedBy(ps.Stores[to].ID), false, "%s", ps.heatOf(from))
		return
	}
	ps.coolByReplica(from, limit)
}

// hottest returns the index of the store whose leaders serve the most request units per second. It also returns the rate
// above which a store counts as hot. The index is -1 if no store exceeds that rate.
func (ps *pass) hottest() (hottest int, limit float64) {
	hottest = -1
	limit = ps.heatLimit()
	for at := range ps.Stores {
		if heat := ps.Accounts[at].Heat; heat > limit && (hottest < 0 || heat > ps.Accounts[hottest].Heat) {
			hottest = at
		}
	}
	return hottest, limit
}

// heatLimit returns the traffic, in request units per second, above which a store counts as hot.
func (ps *pass) heatLimit() float64 { return max(ps.Rules.HotFloor, ps.Rules.HotShare*ps.meanHeat()) }

// fillLimit returns the request rate up to which a store may be given more leaders. It lies between the mean rate of
// the stores and heatLimit. The margin below heatLimit keeps small fluctuations from undoing a transfer.
func (ps *pass) fillLimit() float64 {
	hot := ps.heatLimit()
	return max(fillShare*hot, (ps.meanHeat()+hot)/2)
}

func (ps *pass) meanHeat() float64 {
	sum, stores := 0.0, 0
	for at := range ps.Stores {
		sum += ps.Accounts[at].Heat
		if ps.Stores[at].Connected() && !ps.Stores[at].KeptFromLeading() {
			stores++
		}
	}
	return sum / float64(max(1, stores))
}

// wouldBeHot reports whether a store would have too much traffic if it also led the given shard. Such a store should
// not get the leader, because the "hot" scheduler would then move leaders off it again.
func (ps *pass) wouldBeHot(at int, sh *cluster.ShardInfo, limit float64) bool {
	return !ps.cold(sh) && ps.Accounts[at].Heat+sh.Heat > limit
}

// cold reports whether a shard has next to no traffic. It uses a threshold, because a smoothed rate never quite
// reaches zero.
func (ps *pass) cold(sh *cluster.ShardInfo) bool { return sh.Heat <= ps.coldRate }

// The method "cools" reports whether a leader transfer would spread the traffic (heat) better. The target store must
// end up with less than 90% of the source store's current traffic.
//
// An almost idle shard never qualifies. Moving it would not help, and the scheduler that balances leader counts could
// move it back.
func (ps *pass) cools(sh *cluster.ShardInfo, from, to int) bool {
	return sh.Heat > 2*ps.coldRate && ps.Accounts[to].Heat+sh.Heat < 0.9*ps.Accounts[from].Heat
}

// coolByLeader chooses a leader transfer that takes traffic off a hot store. It picks the busiest shard that has a
// suitable follower, and returns the indexes of that shard and of the follower's store. The shard index is -1 if
// there is none.
func (ps *pass) coolByLeader(from int, limit float64) (shard, to int) {
	_, led := ps.shardsOf()
	shard = -1
	for _, i := range led[from] {
		sh := &ps.Shards[i]
		if !ps.movable(int(i)) || (shard >= 0 && sh.Heat <= ps.Shards[shard].Heat) {
			continue
		}
		q := &placement.Question{Shard: sh}
		for j := range sh.Peers {
			at := ps.Place(sh.Peers[j].Store())
			if at >= 0 && ps.AdmitsLeader(q, at) && ps.Accounts[at].Heat+sh.Heat <= limit && ps.cools(sh, from, at) {
				shard, to = int(i), at
			}
		}
	}
	return shard, to
}

// coolByReplica relieves a hot store of its busiest movable shard. It moves both the replica and the leadership to
// the suitable store with the least traffic.
func (ps *pass) coolByReplica(from int, limit float64) {
	_, led := ps.shardsOf()
	leaver := ps.Stores[from].ID
	best, target := -1, -1
	for _, i := range led[from] {
		sh := &ps.Shards[i]
		if !ps.movable(int(i)) || (best >= 0 && sh.Heat <= ps.Shards[best].Heat) {
			continue
		}
		if to := ps.coolest(sh, from, limit); to >= 0 {
			best, target = int(i), to
		}
	}
	if best < 0 {
		ps.say("%s, but moving any of its shards would only move the hot spot", ps.heatOf(from))
		return
	}
	sh, on := &ps.Shards[best], ps.Stores[target].ID
	ps.add(best, operation.Of(sh).Without(leaver).With(on).LedBy(on), false, "%s, and no follower's store can lead more", ps.heatOf(from))
}

func (ps *pass) coolest(sh *cluster.ShardInfo, from int, limit float64) int {
	var buffer [8]ident.StoreID
	q := &placement.Question{Shard: sh, Staying: otherVoters(sh, ps.Stores[from].ID, buffer[:0])}
	best := -1
	for at := range ps.Stores {
		if ps.Stores[at].KeptFromLeading() || (best >= 0 && ps.Accounts[at].Heat >= ps.Accounts[best].Heat) {
			continue
		}
		if ps.Accounts[at].Heat+sh.Heat <= limit && ps.cools(sh, from, at) && ps.Admits(q, at) && ps.Proximity(at, q.Staying) <= ps.Proximity(from, q.Staying) {
			best = at
		}
	}
	return best
}

func (ps *pass) heatOf(at int) string {
	return fmt.Sprintf("store %v leads %.0f request units/s, more than %.0f", ps.Stores[at].ID, ps.Accounts[at].Heat, ps.heatLimit())
}

func explainHot(ps *pass, sh *cluster.ShardInfo) {
	if sh.Leader == 0 {
		return
	}
	at := ps.Place(sh.Leader.Store())
	ps.say("it has %.0f request units/s; its leader's store leads %.0f in all and would be hot from %.0f", sh.Heat, ps.Accounts[at].Heat, ps.heatLimit())
}

func explainHotOf(ps *pass, at int) {
	ps.say("it leads %.0f request units/s; it would be hot from %.0f", ps.Accounts[at].Heat, ps.heatLimit())
	if from, limit := ps.hottest(); from == at {
		if i, to := ps.coolByLeader(from, limit); i >= 0 {
			ps.say("it can hand shard %v to store %v", ps.Shards[i].ID, ps.Stores[to].ID)
			return
		}
		ps.coolByReplica(from, limit)
	}
}
