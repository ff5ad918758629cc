package schedule

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

// sharesDomain reports whether any two voters of a shard are in the same failure domain.
func (ps *pass) sharesDomain(sh *cluster.ShardInfo) bool {
	_, proximity := ps.leastIsolated(sh)
	return proximity > 0
}

// leastIsolated finds the voter that shares the most failure domains with the shard's other voters. It returns that
// voter's store and a score. The score grows with the number of shared domains, and is zero if there are none.
func (ps *pass) leastIsolated(sh *cluster.ShardInfo) (who ident.StoreID, most float64) {
	if !ps.Labelled() {
		return 0, 0
	}
	var buffer [8]ident.StoreID
	for i := range sh.Peers {
		p := &sh.Peers[i]
		at := ps.Place(p.Store())
		if !p.Votes() || at < 0 {
			continue
		}
		proximity := ps.Proximity(at, otherVoters(sh, p.Store(), buffer[:0]))
		// Pick the voter with the highest proximity. That voter may be moved to another store, so in a tie avoid
		// picking the leader.
		if proximity > most || (proximity == most && proximity > 0 && who == sh.Leader.Store()) {
			who, most = p.Store(), proximity
		}
	}
	return who, most
}

// spread moves a replica to a store that shares fewer failure domains with the shard's other replicas. It requires a
// strict improvement, so that moves do not oscillate.
func (ps *pass) spread(i int, layout operation.Layout) {
	sh := &ps.Shards[i]
	who, proximity := ps.leastIsolated(sh)
	if proximity == 0 {
		return
	}
	q := &placement.Question{Shard: sh, Staying: otherVoters(sh, who, nil)}
	ps.say("the replica on store %v shares a failure domain with another", who)
	if ps.note == nil && !ps.anyFarther(q.Staying, proximity) {
		return
	}
	on, ok := ps.host(q)
	if !ok || ps.Proximity(ps.Place(on), q.Staying) >= proximity {
		ps.say("no store offers better isolation")
		return
	}
	ps.add(i, ps.leaderAway(sh, layout.Without(who).With(on), who), false,
		"the replica on store %v is poorly isolated from another", who)
}

// anyFarther reports whether any store that may host replicas has less than the given proximity to the staying ones.
// With fewer zones than replicas, each pass asks that for every shard, so it leaves out the filters.
func (ps *pass) anyFarther(staying []ident.StoreID, proximity float64) bool {
	ps.probes -= len(ps.Stores) / hostProbes
	for at := range ps.Stores {
		if s := &ps.Stores[at]; s.MayHost() && ps.Proximity(at, staying) < proximity && !slices.Contains(staying, s.ID) {
			return true
		}
	}
	return false
}

// keptApart reports whether every replica of one store would be less isolated on another. That is the rule between the
// zones of a cluster with one replica in each. Their loads may differ for good, and a search through all replicas for
// each pair of their stores would use up the probes before the least loaded zone had its turn.
func (ps *pass) keptApart(from, to int) bool {
	held, _ := ps.shardsOf()
	return ps.Domain(from) != ps.Domain(to) && ps.takenDomains(from)[ps.Domain(to)] == len(held[from])
}

// takenDomains counts, for each [placement.PlanContext.Domain], the shards of a store that have another voter there, and
// none in the store's own domain.
func (ps *pass) takenDomains(from int) map[int]int {
	if taken, found := ps.taken[from]; found {
		return taken
	}
	held, _ := ps.shardsOf()
	taken := map[int]int{}
	var stores [8]ident.StoreID
	var buffer [8]int
	for _, i := range held[from] {
		domains := buffer[:0]
		for _, id := range otherVoters(&ps.Shards[i], ps.Stores[from].ID, stores[:0]) {
			if at := ps.Place(id); at >= 0 && !slices.Contains(domains, ps.Domain(at)) {
				domains = append(domains, ps.Domain(at))
			}
		}
		if slices.Contains(domains, ps.Domain(from)) {
			continue
		}
		for _, domain := range domains {
			taken[domain]++
		}
	}
	ps.taken[from] = taken
	return taken
}
