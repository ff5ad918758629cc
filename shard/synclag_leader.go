package shard

import "go.etcd.io/raft/v3/raftpb"

// leaderSyncs tells followers up to which index their leader has synced. The leader may have acknowledged the writes
// up to that index to clients (R64). The index travels in the RejectHint of heartbeats, which Raft does not use.
type leaderSyncs struct {
	// sent is the synced index that this replica announced in its last heartbeat.
	sent uint64
	// received is the highest synced index that any leader has reported. The field taken is the value that
	// TakeLeaderSynced last returned.
	received, taken uint64
}

func (s *leaderSyncs) send(m *raftpb.Message, durable uint64) {
	if m.Type == raftpb.MsgHeartbeat {
		m.RejectHint, s.sent = durable, durable
	}
}

func (s *leaderSyncs) receive(m *raftpb.Message) {
	if m.Type == raftpb.MsgHeartbeat {
		s.received = max(s.received, m.RejectHint)
	}
}

// TakeLeaderSynced returns the highest index that a leader has reported as synced, and whether it has
// risen since the last call.
func (l *SyncLag) TakeLeaderSynced() (index uint64, risen bool) {
	s := &l.replica.leaderSyncs
	risen = s.received > s.taken
	s.taken = s.received
	return s.received, risen
}

// Unannounced reports whether the replica has followers, and has yet to tell them that it has synced all
// that it has applied.
func (l *SyncLag) Unannounced() bool {
	r := l.replica
	return len(r.conf.Voters) > 1 && r.leaderSyncs.sent < r.applied
}
