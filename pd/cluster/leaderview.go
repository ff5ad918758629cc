package cluster

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// leaderView holds a shard's latest known leader and members, merged from the reports of its replicas. Once the
// leader itself has reported, the result does not depend on the order in which the reports arrived.
type leaderView struct {
	// leaderTerm is the newest (generation, term) known to have had a leader. Raft elects at most one leader per
	// term, so reports of one term cannot disagree.
	leaderTerm leaderTerm
	leader     ident.PeerID
	// steppedDown is set once the leader has reported that it no longer leads. From then on, a follower's report that
	// names this leader in the same term is stale.
	steppedDown bool

	// "peers" lists the members of the newest Raft configuration that a leader has applied. "conf" is the generation
	// and log index of that configuration.
	conf  confAt
	peers []*metapb.Peer
}

// leaderTerm identifies one leadership of a shard. Leaderships are ordered by generation, and then by Raft term.
type leaderTerm struct {
	generation uint32
	term       uint64
}

func (r leaderTerm) compare(other leaderTerm) int {
	return cmp.Or(cmp.Compare(r.generation, other.generation), cmp.Compare(r.term, other.term))
}

// confAt says how recent a Raft configuration is. Values are compared by the generation and term of the reporting
// leader, and then by log index.
type confAt struct {
	leaderTerm
	index uint64
}

func (c confAt) compare(other confAt) int {
	return cmp.Or(c.leaderTerm.compare(other.leaderTerm), cmp.Compare(c.index, other.index))
}

func (lv *leaderView) observe(r *pdpb.ReplicaReport) {
	seen := leaderTerm{r.GetEpoch().GetGeneration(), r.Term}
	peer, leader := ident.PeerID(r.Peer), ident.PeerID(r.Leader)
	lv.observeLeader(seen, peer, leader)
	if leads(r) {
		lv.observeConf(confAt{seen, r.ConfIndex}, r.Peers)
	}
}

func (lv *leaderView) observeLeader(seen leaderTerm, peer, leader ident.PeerID) {
	if leader == 0 {
		lv.observeNoLeader(seen, peer)
		return
	}
	switch newer := seen.compare(lv.leaderTerm); {
	case newer < 0:
		return
	case newer > 0:
		lv.leaderTerm = seen
		lv.leader = leader
		lv.steppedDown = false
	case leader == peer || !lv.steppedDown:
		lv.leader, lv.steppedDown = leader, false
	}
}

// observeNoLeader handles the report of a replica that knows no leader. Such a report does not prove that the shard
// has none, even if its term is high: a partitioned or removed replica may campaign for ever. So the known leader is
// forgotten only if the report comes from that leader itself, or from a later generation.
func (lv *leaderView) observeNoLeader(seen leaderTerm, peer ident.PeerID) {
	switch {
	case seen.generation > lv.leaderTerm.generation:
		lv.leaderTerm = leaderTerm{generation: seen.generation}
		lv.leader = 0
		lv.steppedDown = false
	case peer == lv.leader && seen.compare(lv.leaderTerm) >= 0:
		lv.leader, lv.steppedDown = 0, true
	}
}

func (lv *leaderView) observeConf(at confAt, peers []*metapb.Peer) {
	if len(peers) > 0 && at.compare(lv.conf) >= 0 {
		lv.conf, lv.peers = at, peers
	}
}

func (lv *leaderView) stepDown(store ident.StoreID) {
	if lv.leader.Store() == store {
		lv.leader, lv.steppedDown = 0, true
	}
}

// leads reports whether a replica says of itself that it leads.
func leads(r *pdpb.ReplicaReport) bool {
	return r.GetPeer() != 0 && r.Leader == r.Peer && r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING
}
