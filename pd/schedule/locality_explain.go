package schedule

import (
	"slices"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
)

func explainLocality(ps *pass, sh *cluster.ShardInfo) {
	if sh.Leader == 0 || ps.locality.shards == nil { // the map is nil while the scheduler is paused
		return
	}
	p, i := localityPlanner{ps, ps.fillLimit()}, ps.Index(sh.ID)
	p.explainOrigin(sh)
	switch a := ps.locality.shards[sh.ID]; {
	case ps.Origins.Unknown != "":
		ps.say("no leader follows its traffic: %s", ps.Origins.Unknown)
	case a.leader != sh.Leader.Store() || !slices.ContainsFunc(a.voters, voterAffinity.nearer):
		if ps.locality.holdsLeader(sh, ps.At) {
			ps.say("store %v keeps the leader, because it is near the recent traffic", sh.Leader.Store())
		}
	case !ps.movable(i):
		ps.say("a leader follows its traffic only when all voters are live and caught up, and the shard has no operation")
	default:
		p.follow(i)
	}
}

// explainOrigin adds a line to `miructl scheduler why` about where a shard's requests come from. The line names the
// store nearest to the sending routers. In a tie, it prefers the leader's store, and then any store with a replica of
// the shard.
func (p localityPlanner) explainOrigin(sh *cluster.ShardInfo) {
	traffic := p.locality.trafficOf(sh.ID)
	nearest := p.Store(sh.Leader.Store())
	best, equal := traffic.originAround(p.Survey, nearest.ID), true
	for at := range p.Stores {
		s := &p.Stores[at]
		if !s.Connected() {
			continue
		}
		o := traffic.originAround(p.Survey, s.ID)
		equal = equal && o.nearness == best.nearness
		if o.nearness > best.nearness || (o.nearness == best.nearness && sh.Peer(nearest.ID) == nil && sh.Peer(s.ID) != nil) {
			nearest, best = s, o
		}
	}
	switch {
	case traffic.rate < localityFloor:
		p.say("routers send it fewer than %d requests/s, too few to follow", localityFloor)
	case best.nearness == 0:
		p.say("no store shares a machine or a --label with routers that clearly send most of its %.0f requests/s", traffic.rate)
	case equal:
		p.say("all stores are equally near to its traffic")
	case sh.Peer(nearest.ID) == nil:
		p.say("%s, which has no replica of it: `miructl shard move %v --from %v --to %v` puts one there",
			p.describe(best, nearest), sh.ID, sh.Leader.Store(), nearest.ID)
	default:
		p.say("%s", p.describe(best, nearest))
	}
}

func explainLocalityOf(ps *pass, at int) {
	if ps.locality.shards == nil {
		return
	}
	id, held, nearer := ps.Stores[at].ID, 0, 0
	for i := range ps.Shards {
		switch sh := &ps.Shards[i]; {
		case sh.Leader.Store() != id:
			if ps.locality.shards[sh.ID].voter(id).nearer() {
				nearer++
			}
		case ps.locality.holdsLeader(sh, ps.At):
			held++
		}
	}
	ps.say("it keeps %s because the traffic is near, and is nearer than the leader for %s", plural.Of(held, "leader"), plural.Of(nearer, "other shard"))
}
