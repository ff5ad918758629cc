package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A store that is silent towards the driver may be dead, or only cut off from it. So silence alone never deposes a
// leader: the driver also asks what the shard's other stores hear (R77).

// hasLeader reports whether the shard can serve. Use [View.led] if the leader's own report is needed.
func (v *View) hasLeader(sh *shard, now time.Time) bool { return v.led(sh, now) || v.followed(sh, now) }

// led reports whether a connected store has reported that it leads the shard, and may still have its majority.
func (v *View) led(sh *shard, now time.Time) bool {
	leader := v.stores[sh.leaderView.leader.Store()]
	return v.connected(leader, now) && sh.ledBy(leader.replicas[sh.id()]) && !v.alone(sh, leader, now)
}

// ledBy reports whether r confirms the shard's known leader: r comes from that replica, which still leads in the same
// term.
func (sh *shard) ledBy(r *pdpb.ReplicaReport) bool { return leads(r) && sh.namesLeader(r) }

func (sh *shard) namesLeader(r *pdpb.ReplicaReport) bool {
	return ident.PeerID(r.Leader) == sh.leaderView.leader && sh.leaderView.leaderTerm == leaderTerm{r.GetEpoch().GetGeneration(), r.Term}
}

// alone reports whether a leader has lost its majority, which it may not have noticed yet. A voter is lost if its store
// is removed, or if neither the driver nor the leader's store hears from that store.
func (v *View) alone(sh *shard, leader *store, now time.Time) bool {
	var voters tally
	for _, p := range sh.leaderView.peers {
		if !isVoter(p) {
			continue
		}
		s := v.stores[ident.StoreID(p.Store)]
		cutOff := func(l *pdpb.BrokenLink) bool { return l.Store == p.Store }
		lost := s.wasRemoved() || (!v.connected(s, now) && slices.ContainsFunc(leader.stats.GetBrokenLinks(), cutOff))
		voters.count(!lost)
	}
	return voters.all > 0 && !voters.majority()
}

// followed reports whether the leader's store is disconnected from the driver, but still leads a majority. Followers
// give up a dead leader within two election timeouts, which is sooner than its store counts as disconnected.
func (v *View) followed(sh *shard, now time.Time) bool {
	leader := v.stores[sh.leaderView.leader.Store()]
	if leader == nil || leader.wasRemoved() || v.silence(leader, now) <= v.timing.Disconnected || sh.sealing() {
		return false
	}
	var voters tally
	for _, p := range sh.route.GetPeers() {
		if isVoter(p) {
			r := v.peerReport(sh, p, now)
			voters.count(p.Store == leader.record.Id || (r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING && sh.namesLeader(r)))
		}
	}
	return voters.alive > 1 && voters.majority()
}

func isVoter(p *metapb.Peer) bool { return p.Role == metapb.PeerRole_PEER_ROLE_VOTER }
