package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// commitEarly lets a follower that is asked for a sync apply the entries of an append at once, which saves a round trip
// (R95). In a group of three, the leader and that follower are a majority. So the entries are committed as soon as the
// follower accepts them, even if the leader never learns of it.
func (r *Replica) commitEarly(m *raftmsg.Message) {
	if m.Type != raftpb.MsgApp || len(m.Entries) == 0 || !r.syncLag.asks(m.To) {
		return
	}
	last, followers := m.Entries[len(m.Entries)-1], r.twoFollowers()
	switch {
	// A leader sends entries before it has synced them to a log on disk, and keeps its ID if it loses them (R31).
	case !r.config.LogInMemory:
	// Under other voters, these two may be no majority.
	case !slices.Contains(followers[:], ident.PeerID(m.To)), r.changing():
	// After EndShard the follower would serve the children, while the leader still confirms reads of the parent (S13).
	case r.boundaryInLog > r.applied:
	// A majority commits only entries of the leader's own term. An append that lets a follower catch up may have none.
	case last.GetTerm() != r.leaderTerm, !r.hasCommittedInTerm():
	default:
		m.Commit = max(m.Commit, last.GetIndex())
	}
}
