package schedule

import (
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
	on, ok := ps.host(q)
	if !ok || ps.Proximity(ps.Place(on), q.Staying) >= proximity {
		ps.say("no store offers better isolation")
		return
	}
	ps.add(i, ps.leaderAway(sh, layout.Without(who).With(on), who), false,
		"the replica on store %v is poorly isolated from another", who)
}
