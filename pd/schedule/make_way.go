package schedule

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

// suitability reports whether the store at an index could take a replica of a shard. The shard is given as it will be
// after all former members have left it.
type suitability func(after *cluster.ShardInfo, at int) bool

// makeWay breaks a deadlock for a scheduler that has found no store to replace a voter. It reports whether it has
// planned an operation.
//
// A former member can rejoin a shard only after it has left the shard's hosts. That needs every voter to sync the
// configuration (R23), which a lost or stalled voter does not do. If such a former member is the only replacement for
// that voter, each waits for the other. So the voter is removed first, and repair adds the replacement afterwards. The
// shard tolerates no fewer failures meanwhile, because the voter acknowledged no writes.
func (ps *pass) makeWay(i int, voter ident.StoreID, urgent bool, suits suitability) bool {
	sh := &ps.Shards[i]
	var state string
	switch p := sh.Peer(voter); {
	case ps.lost(p):
		state = "lost"
	case p.Stalled && majorityInSync(sh):
		state = "stalled"
	default:
		return false
	}
	for _, host := range sh.Hosts {
		at := ps.Place(host)
		if at < 0 || !sh.Leaving(host) {
			continue
		}
		after := *sh
		after.Hosts = nil
		if suits(&after, at) {
			return ps.add(i, ps.leaderAway(sh, operation.Of(sh).Without(voter), voter), urgent,
				"the replica on store %v is %s, and must be removed before store %v can rejoin", voter, state, host)
		}
	}
	return false
}

// admitsAfter accepts the stores that pass the filters for a question.
func (ps *pass) admitsAfter(q *placement.Question) suitability {
	return func(after *cluster.ShardInfo, at int) bool {
		return ps.Admits(&placement.Question{Shard: after, Staying: q.Staying, Urgent: q.Urgent}, at)
	}
}

// majorityInSync reports whether the shard can commit a membership change without its stalled and lagging voters.
func majorityInSync(sh *cluster.ShardInfo) bool {
	inSync := 0
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() && p.CaughtUp && !p.Stalled {
			inSync++
		}
	}
	voters, _ := sh.Voters()
	return 2*inSync > voters
}
