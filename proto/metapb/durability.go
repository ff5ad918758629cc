package metapb

import "google.golang.org/protobuf/proto"

// Settled returns a copy with defaults in the unspecified fields.
func (d *Durability) Settled() *Durability {
	s := &Durability{RaftLog: RaftLog_RAFT_LOG_MEMORY, WalSync: WalSync_WAL_SYNC_INTERVAL, WalSyncIntervalMs: 200}
	proto.Merge(s, d) // specified fields win
	return s
}
