package schedule

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const leadersScheduler = "leaders"

// planLeaders first moves leaders off stores that are unfit to lead, or are kept from it. It then evens out the
// stores' numbers of leaders, in proportion to their configured weights. The receiving store never ends up with more
// leaders per unit of weight than the giving store, so leaders do not move back and forth. The size of a disk does not
// count here, because leading costs CPU and no space.
func planLeaders(ps *pass) {
	ps.freeUnfit()
	ps.freeKeptFromLeading()
	if ps.Origins.Awaited {
		// Do not even out the leaders until the routers have reported their traffic. Otherwise this could move
		// leaders that were deliberately placed near their routers.
		return
	}
	spent := make([]bool, len(ps.Stores))
	for !ps.full(false) && ps.probes >= 0 {
		source := ps.leadsMost(spent)
		if source < 0 {
			return
		}
		spent[source] = !ps.evenOut(source, spent)
	}
}

// leadsMost returns the index of the store with the most leaders, relative to its configured weight. It returns -1 if
// moving a leader off that store would not improve the balance. It skips store i if spent[i] is set, which means that
// none of its leaders can move.
func (ps *pass) leadsMost(spent []bool) int {
	most, least := -1, -1.0
	for at := range ps.Stores {
		s := &ps.Stores[at]
		if share := ps.LeaderShare(at, 1); receives(s) && (least < 0 || share < least) {
			least = share
		}
		if s.Connected() && !spent[at] && (most < 0 || ps.LeaderShare(at, 0) > ps.LeaderShare(most, 0)) {
			most = at
		}
	}
	if most < 0 || least < 0 || ps.LeaderShare(most, -1) < least {
		return -1
	}
	return most
}

// receives reports whether balancing may give a store replicas or leaders.
func receives(s *cluster.StoreInfo) bool {
	return s.Connected() && s.Weight > 0 && !s.Absent && !s.Draining && !s.Conditions.Blocks(fitness.Host)
}

// freeUnfit plans leader transfers away from stores that are unfit to lead, for example because they are low on disk
// space.
func (ps *pass) freeUnfit() {
	for at := range ps.Stores {
		store := &ps.Stores[at]
		if !store.Connected() || (!store.Conditions.Blocks(fitness.KeepLeading) && !ps.AnyDiskLow) {
			continue
		}
		_, led := ps.shardsOf()
		for _, i := range led[at] {
			if ps.full(true) {
				return
			}
			if why := ps.whyUnfit(store, &ps.Shards[i]); why != "" {
				ps.free(int(i), why)
			}
		}
	}
}

// whyUnfit returns the reason why a store should not lead a shard, or "" if the store may lead.
func (ps *pass) whyUnfit(store *cluster.StoreInfo, sh *cluster.ShardInfo) string {
	switch {
	case store.Conditions.Blocks(fitness.KeepLeading):
		return store.Conditions.Obstacle(fitness.KeepLeading).String()
	case store.DiskLow == ps.OutOfSpace(sh):
		return ""
	case store.DiskLow:
		return "is low on disk"
	}
	return "accepts writes for which its followers have no room"
}

func (ps *pass) free(i int, why string) {
	sh := &ps.Shards[i]
	if sh.Blocked != "" || sh.Joint || ps.busy[i] {
		return
	}
	from := sh.Leader.Store()
	transferee, ok := ps.Rescuer(sh, otherVoters(sh, from, nil))
	if !ok {
		return
	}
	ps.add(i, operation.Of(sh).LedBy(transferee), true, "store %v %s", from, why)
}

// freeKeptFromLeading plans leader transfers away from the stores whose weight for leaders is 0, whatever that does to
// the traffic. A leader stays unless another store is fully fit to lead.
func (ps *pass) freeKeptFromLeading() {
	for at := range ps.Stores {
		store := &ps.Stores[at]
		if !store.Connected() || !store.KeptFromLeading() {
			continue
		}
		_, led := ps.shardsOf()
		for _, i := range led[at] {
			if ps.full(true) {
				return
			}
			if !ps.idle(int(i)) {
				continue
			}
			sh := &ps.Shards[i]
			if to, ok := ps.Leader(&placement.Question{Shard: sh}, otherVoters(sh, store.ID, nil)); ok {
				ps.add(int(i), operation.Of(sh).LedBy(to), true, "store %v has the weight 0 for leaders", store.ID)
			}
		}
	}
}

// findLeaderWeights returns a notice for each weight for leaders, so that none is forgotten.
func (ps *pass) findLeaderWeights() (all []health.Issue) {
	for at := range ps.Stores {
		store := &ps.Stores[at]
		if store.LeaderWeight == nil {
			continue
		}
		what := fmt.Sprintf("store %v has the weight %v for leaders %s", store.ID, store.LeaderWeight.Weight, store.LeaderWeight.Lasts())
		if n := ps.Accounts[at].Leaders; n > 0 && store.KeptFromLeading() {
			what += ", and still leads " + plural.Of(n, "shard")
		}
		all = append(all, health.Issue{
			Kind: pdpb.NoticeLeaderWeight, Notice: true, Store: store.ID, What: what,
			Todo: fmt.Sprintf("`miructl store weight %v --leaders auto` ends that", store.ID),
		})
	}
	return all
}

// handover is one leader transfer.
type handover struct {
	shard    int
	from, to int
}

// evenOut plans leader transfers that leave the source store with one leader fewer, and reports whether it succeeded.
// Leadership can move only between stores that have replicas of the same shard. Reaching a suitable target may
// therefore take a chain of transfers, such as A to B and B to C.
//
// A search that fails would fail for the stores that it has reached too, unless they have more to give. They are marked
// as spent, or else each of them would search the whole cluster again.
func (ps *pass) evenOut(source int, spent []bool) bool {
	chain, reached := ps.chain(source)
	for at := range reached {
		spent[at] = spent[at] || ps.LeaderShare(at, -1) <= ps.LeaderShare(source, -1)
	}
	for _, h := range chain {
		to := operation.Of(&ps.Shards[h.shard]).LedBy(ps.Stores[h.to].ID)
		if !ps.add(h.shard, to, false, "store %v leads %s, and store %v leads %d",
			ps.Stores[h.from].ID, plural.Of(ps.Accounts[h.from].Leaders, "shard"), ps.Stores[h.to].ID, ps.Accounts[h.to].Leaders) {
			return false
		}
	}
	return len(chain) > 0
}

// chain returns the shortest series of leader transfers that leaves the source store with one leader fewer. For
// example, the source passes shard 1 to store B, and B passes shard 2 to store C. Only C gains a leader. It must not
// end up with more leaders than the source, relative to their weights. If there is no such series, it
// returns the stores that the search has reached instead.
func (ps *pass) chain(source int) (chain []handover, reached map[int]handover) {
	_, led := ps.shardsOf()
	ceiling, fillLimit := ps.LeaderShare(source, -1), ps.fillLimit()
	came := map[int]handover{source: {shard: -1}}
	for queue := []int{source}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		for _, i := range led[at] {
			if !ps.probe() {
				return nil, nil
			}
			if !ps.movable(int(i)) {
				continue
			}
			for _, to := range ps.transferees(int(i), fillLimit) {
				if _, seen := came[to]; seen {
					continue
				}
				came[to] = handover{int(i), at, to}
				if ps.LeaderShare(to, 1) <= ceiling {
					return unwind(came, source, to), nil
				}
				queue = append(queue, to)
			}
		}
	}
	return nil, came
}

// transferees returns the indexes of the stores that could take over the leadership of a shard. It omits stores that
// would get too much traffic, and stores that would put the leader farther from the routers that use the shard.
func (ps *pass) transferees(i int, fillLimit float64) []int {
	sh := &ps.Shards[i]
	q := &placement.Question{Shard: sh}
	var transferees []int
	for j := range sh.Peers {
		at := ps.Place(sh.Peers[j].Store())
		if at >= 0 && ps.AdmitsLeader(q, at) && !ps.wouldBeHot(at, sh, fillLimit) && !ps.locality.Holds(sh, ps.Stores[at].ID, ps.At) {
			transferees = append(transferees, at)
		}
	}
	return transferees
}

func unwind(came map[int]handover, source, to int) []handover {
	var chain []handover
	for at := to; at != source; at = came[at].from {
		chain = append(chain, came[at])
	}
	slices.Reverse(chain)
	return chain
}

func explainLeaders(ps *pass, sh *cluster.ShardInfo) {
	if sh.Leader == 0 {
		return
	}
	i, from := ps.Index(sh.ID), ps.Place(sh.Leader.Store())
	ps.say("store %v leads it and %s in all", sh.Leader.Store(), plural.Of(ps.Accounts[from].Leaders, "shard"))
	ps.show(func() []placement.Verdict { return ps.LeaderVerdicts(&placement.Question{Shard: sh}) })
	if ps.Origins.Awaited {
		ps.say("leaders are not balanced until the routers have reported to this placement driver")
	}
	for _, at := range ps.transferees(i, ps.fillLimit()) {
		verdict := "which would not improve the balance"
		if ps.LeaderShare(at, 1) <= ps.LeaderShare(from, -1) {
			verdict = "which improves the balance"
		}
		ps.say("store %v could lead instead; it leads %d, %s", ps.Stores[at].ID, ps.Accounts[at].Leaders, verdict)
	}
}

func explainLeadersOf(ps *pass, at int) {
	var sum int
	for i := range ps.Accounts {
		sum += ps.Accounts[i].Leaders
	}
	ps.say("it leads %d of %s, its weight for leaders is %.3g", ps.Accounts[at].Leaders, plural.Of(sum, "shard"), ps.LeaderWeight(at))
	if w := ps.Stores[at].LeaderWeight; w != nil {
		ps.say("an administrator has set that weight, and it lasts %s", w.Lasts())
	}
	if chain, _ := ps.chain(at); len(chain) > 0 {
		var via []ident.StoreID
		for _, h := range chain {
			via = append(via, ps.Stores[h.to].ID)
		}
		ps.say("it can give one to store %v", via)
		return
	}
	ps.say("no leader transfer would improve the balance")
}
