package shard

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// CheckAcknowledged returns an error if m proves that the log has lost entries which the replica
// has acknowledged (R39d). A heartbeat commits only what its recipient has acknowledged in the
// heartbeat's term. Such a message must not be passed to Step: Raft would panic (P-2), or commit
// entries that the leader has overwritten.
func CheckAcknowledged(r *Replica, generation uint32, m *raftpb.Message) error {
	if m.Type != raftpb.MsgHeartbeat || m.Commit == 0 {
		return nil
	}
	// Step drops these heartbeats, or caps their commit index if the replica was removed.
	if generation != r.generation || m.To != uint64(r.id) || r.retired || r.removed || r.conf.Left(ident.PeerID(m.From)) {
		return nil
	}
	term, last := r.node.BasicStatus().Term, r.log.Last().Index
	switch {
	case m.Term > term:
		return fmt.Errorf("the Raft log of shard %v ends in term %d, but this store has acknowledged entries in term %d", r.shard, term, m.Term)
	case m.Term == term && m.Commit > last:
		return fmt.Errorf("the Raft log of shard %v ends at entry %d, but this store has acknowledged entry %d", r.shard, last, m.Commit)
	}
	return nil
}
