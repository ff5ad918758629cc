package shard

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// CheckAcknowledged returns an error if the heartbeat m shows that this replica has lost entries after acknowledging
// them (R39d). A leader never sets m.Commit above what the follower has acknowledged. So the log must contain the
// entry at m.Commit.
//
// After an error, do not pass m to Step. Raft would panic (P-2), or commit entries that the leader has overwritten.
func (r *Replica) CheckAcknowledged(generation uint32, m *raftmsg.Message) error {
	if m.Type != raftpb.MsgHeartbeat || m.Commit == 0 {
		return nil
	}
	if !r.heeds(generation, m) {
		return nil
	}
	term, last := r.node.BasicStatus().Term, r.log.Last().Index
	switch {
	case m.Term > term:
		return fmt.Errorf("the Raft log of shard %v ends in term %d, but this store has acknowledged entries in term %d", r.shard, term, m.Term)
	case m.Term == term && m.Commit > last:
		return fmt.Errorf("the Raft log of shard %v ends at entry %d, but this store has acknowledged entry %d", r.shard, last, m.Commit)
	}
	// Check that this replica and the leader agree on the term of the entry at m.Commit. The leader sends its value
	// in m.LogTerm. That field is zero if the leader has compacted the entry.
	if own, err := r.log.Term(m.Commit); err == nil && m.Term == term && m.LogTerm != 0 && own != m.LogTerm {
		return fmt.Errorf("entry %d of the Raft log of shard %v is of term %d, but this store has acknowledged one of term %d", m.Commit, r.shard, own, m.LogTerm)
	}
	return nil
}

// CheckCommitted reports whether m comes from a leader whose log contradicts what this replica has committed. Such a
// message must not be passed to Step. Raft does not recheck committed entries, and would answer that the logs match.
//
// The error "forked" is set if both sides have committed their conflicting entries. That can happen only if a voter
// lost entries that it had acknowledged, and then helped to elect this leader. This replica may now have the only
// copy of the lost entries (R39d).
func (r *Replica) CheckCommitted(generation uint32, m *raftmsg.Message) (contradicts bool, forked error) {
	hard := r.log.HardState()
	theirs := raftlog.Position{Index: m.Index, Term: m.LogTerm}
	switch {
	case m.Type == raftpb.MsgHeartbeat:
		theirs.Index = m.Commit
	case m.Type != raftpb.MsgApp:
		return false, nil
	case m.Index < hard.Commit && len(m.Entries) > 0:
		e := m.Entries[min(hard.Commit-m.Index, uint64(len(m.Entries)))-1]
		theirs = raftlog.Position{Index: e.GetIndex(), Term: e.GetTerm()}
	}
	// Compare the leader's entry, "theirs", with this replica's last committed entry. Terms never decrease along a
	// log. So the logs conflict if "theirs" has a higher term without having a higher index.
	own, err := r.log.Term(hard.Commit)
	if err != nil || theirs.Index > hard.Commit || theirs.Term <= own || m.Term < hard.Term || !r.heeds(generation, m) {
		return false, nil
	}
	if m.Commit < theirs.Index {
		return true, nil
	}
	return true, fmt.Errorf("it has committed entry %d, which its leader lacks because another store's disk has lost synced writes", hard.Commit)
}

// heeds reports whether a message is addressed to this replica, and may affect it. It is false if this replica is
// shut down, or if it or the sender was removed from the group.
func (r *Replica) heeds(generation uint32, m *raftmsg.Message) bool {
	return generation == r.generation && m.To == uint64(r.id) && !r.retired && !r.removed && !r.conf.Left(ident.PeerID(m.From))
}
