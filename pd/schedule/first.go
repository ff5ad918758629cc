package schedule

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
)

// goldenRatio is the multiplier of Fibonacci hashing.
const goldenRatio = 0x9e3779b97f4a7c15

// FirstLayout places the shards of a new cluster on the given stores, which are sorted by ID. It returns the stores of
// each shard, beginning with its first leader.
//
// It chooses stores as a repair would. In a large cluster it does so only until each store has
// [placement.TargetPartners] partners, and gives each further shard the least loaded of those sets of stores. Then it
// runs the schedulers on the result, so that they find nothing to do in the real cluster.
//
// The result is nil if there is nothing to choose, because each store gets every shard, or if the stores' replica
// limits are too tight for this method. The caller then places shard i on the stores i, i+1, and so on.
func FirstLayout(stores []cluster.StoreInfo, rules placement.Rules, shards, replicas int) [][]ident.StoreID {
	if len(stores) <= replicas {
		return nil
	}
	// Only a store's own limit may keep a shard from getting its replicas.
	rules.Replicas, rules.Isolation, rules.DiskStop = replicas, "", 1
	rules.StoreReplicas = max(rules.StoreReplicas, shards*replicas/len(stores)+replicas)
	survey := cluster.NewSurvey(cluster.Survey{Settled: true, Stores: asNew(stores)})
	pc := placement.NewPlanContext(survey, rules)
	sets := shards
	if pairs := replicas * (replicas - 1); pairs > 0 && len(stores) > 2*placement.TargetPartners {
		sets = (len(stores)*placement.TargetPartners + pairs - 1) / pairs
	}
	all, repeats := make([]cluster.ShardInfo, shards), make([]int, sets)
	for i := range all {
		all[i].ID = ident.ShardID(i + 1)
		var set []ident.StoreID
		switch {
		case i >= sets:
			n := lightest(pc, all[:sets], repeats, i)
			set = all[n].Hosts
			repeats[n]++
		case len(stores) == replicas+1 && !pc.Labelled():
			// A set lacks only one store, so it is enough to leave out each in turn.
			for j := range replicas {
				set = append(set, stores[(i+j)%len(stores)].ID)
			}
		}
		if !placeNew(pc, &all[i], set) {
			return nil
		}
	}
	survey.Shards = all
	in := Input{Survey: survey, Rules: withoutLimits(rules), Controller: operation.NewController()}
	_, end, _ := forecast(in, maxForecast)
	layout := make([][]ident.StoreID, shards)
	for i := range layout {
		sh := &end.Survey.Shards[i]
		first := slices.Index(sh.Hosts, sh.Leader.Store())
		layout[i] = slices.Concat(sh.Hosts[first:], sh.Hosts[:first])
	}
	return layout
}

// asNew returns the stores as empty and healthy, because a passing fault should not shape the cluster.
func asNew(stores []cluster.StoreInfo) []cluster.StoreInfo {
	all := make([]cluster.StoreInfo, len(stores))
	for i, s := range stores {
		all[i] = cluster.StoreInfo{
			ID: s.ID, State: metapb.StoreState_STORE_STATE_UP, Labels: s.Labels, Weight: s.Weight, HasWeight: s.HasWeight,
			CapacityBytes: s.CapacityBytes, AvailableBytes: s.CapacityBytes, MaxReplicas: s.MaxReplicas,
		}
	}
	return all
}

// lightest returns the index of the set whose stores have the least load, as the place for shard i. It leaves out the
// sets that have been repeated far more often than the others, because few stores would send most of a rebuild.
func lightest(pc *placement.PlanContext, sets []cluster.ShardInfo, repeats []int, i int) (best int) {
	least := math.Inf(1)
	for step := range sets {
		n, load := (i+step)%len(sets), 0.0
		for _, id := range sets[n].Hosts {
			load += pc.Load(pc.Place(id))
		}
		if load < least && float64(repeats[n]) < repeatShare*float64(i)/float64(len(sets)) {
			best, least = n, load
		}
	}
	return best
}

// placeNew gives a shard its replicas and its leader. It takes the stores of the set that still have room, and chooses
// the others. It reports whether there were enough.
func placeNew(pc *placement.PlanContext, sh *cluster.ShardInfo, set []ident.StoreID) bool {
	// Without a varying start, the same stores would be the last ones of every round, and always end up together.
	q := &placement.Question{Shard: sh, First: int(uint64(sh.ID) * goldenRatio >> 40)}
	for _, id := range set {
		if pc.Admits(q, pc.Place(id)) {
			q.Staying = append(q.Staying, id)
		}
	}
	for len(q.Staying) < pc.Rules.Replicas {
		on, ok := pc.Host(q)
		if !ok {
			return false
		}
		q.Staying = append(q.Staying, on)
	}
	pc.PutTarget(sh, q.Staying)
	sh.Hosts = q.Staying
	leader := pc.Place(sh.Hosts[0])
	for _, id := range sh.Hosts {
		pc.PutReplica(pc.Survey, id, sh, 1)
		sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: ident.NewPeerID(id, 1, 1), Role: metapb.PeerRole_PEER_ROLE_VOTER, Live: true, CaughtUp: true})
		if at := pc.Place(id); pc.LeaderShare(at, 1) < pc.LeaderShare(leader, 1) {
			leader = at
		}
	}
	sh.Leader = sh.Peer(pc.Stores[leader].ID).ID
	pc.Accounts[leader].Leaders++
	return true
}
