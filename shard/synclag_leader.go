package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// leaderSyncs tells followers up to which log index their leader has synced to disk. The index travels in heartbeats,
// in the otherwise unused field RejectHint.
//
// A follower needs the index if a recovery leaves out entries that the follower has. Entries up to the index may have
// been acknowledged to clients, so the follower must not delete their data (R64).
type leaderSyncs struct {
	// A leader's heartbeats say up to which log index it has synced to disk. "sent" is the index in this replica's
	// latest heartbeat.
	sent uint64
	// Leaders report up to which log index they have synced to disk. "received" is the highest such index that this
	// replica has heard. "taken" is the highest that it has passed on to its store, through TakeLeaderSynced.
	received, taken uint64
}

func (s *leaderSyncs) send(m *raftmsg.Message, durable uint64) {
	if m.Type == raftpb.MsgHeartbeat {
		m.RejectHint, s.sent = durable, durable
	}
}

func (s *leaderSyncs) receive(m *raftmsg.Message) {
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

// Unannounced reports whether the leader has applied entries that it has not yet announced as synced to disk. Each
// heartbeat announces how far the leader has synced. The result is false if there is no other voter.
func (l *SyncLag) Unannounced() bool {
	r := l.replica
	return len(r.conf.Voters) > 1 && r.leaderSyncs.sent < r.applied
}
