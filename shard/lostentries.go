package shard

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// CheckAcknowledged returns an error if m proves that the log has lost entries which this replica
// has acknowledged (R39d). A heartbeat never commits more than its recipient has acknowledged.
// Such a message must not be passed to Step, because Raft panics on it (P-2).
func (r *Replica) CheckAcknowledged(generation uint32, m *raftpb.Message) error {
	if m.Type != raftpb.MsgHeartbeat {
		return nil
	}
	last := r.log.Last().Index
	if m.Commit <= last {
		return nil
	}
	// Raft never looks at the commit index of these. A removed replica may have truncated its log.
	ignored := generation != r.generation || m.To != uint64(r.id) || r.retired || r.removed ||
		r.conf.Left(ident.PeerID(m.From)) || m.Term < r.node.BasicStatus().Term
	if ignored {
		return nil
	}
	return fmt.Errorf("the Raft log of shard %v ends at entry %d, but this store has acknowledged entry %d", r.shard, last, m.Commit)
}
