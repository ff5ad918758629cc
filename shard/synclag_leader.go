package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// leaderSyncs spreads the index up to which clients may have been answered. That is the settled index if the leader
// waits for a majority (R93), and otherwise the index that the leader has synced. It travels in heartbeats, in the
// otherwise unused field RejectHint.
//
// A replica needs the index if a recovery leaves out entries that it has. Its store must keep the copy if any of those
// may have been acknowledged (R64).
type leaderSyncs struct {
	// sent is the index in this replica's latest heartbeat.
	sent uint64
	// known is the highest index that this replica has sent or received. taken is the highest that TakeAcknowledged has
	// passed on to its store.
	known, taken uint64
}

// announce adds the index of [leaderSyncs] to a heartbeat.
func (l *SyncLag) announce(m *raftmsg.Message) {
	if m.Type != raftpb.MsgHeartbeat {
		return
	}
	r := l.replica
	m.RejectHint = r.durable
	if l.Required() {
		m.RejectHint = l.Synced()
	}
	r.leaderSyncs.sent = m.RejectHint
	r.leaderSyncs.receive(m)
}

func (s *leaderSyncs) receive(m *raftmsg.Message) {
	if m.Type == raftpb.MsgHeartbeat {
		s.known = max(s.known, m.RejectHint)
	}
}

// TakeAcknowledged returns the highest index that this replica or one of its leaders has announced (R64), and whether
// it has risen since the last call.
func (l *SyncLag) TakeAcknowledged() (index uint64, risen bool) {
	s := &l.replica.leaderSyncs
	risen = s.known > s.taken
	s.taken = s.known
	return s.known, risen
}

// Unannounced reports whether the leader has applied entries that its heartbeats do not cover yet (R64). The result is
// false if there is no other voter.
func (l *SyncLag) Unannounced() bool {
	r := l.replica
	return len(r.conf.Voters) > 1 && r.leaderSyncs.sent < r.applied
}
