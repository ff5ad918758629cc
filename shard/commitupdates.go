package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// commitUpdates defers appends without entries (R42). Most only carry a newer commit index, and
// writes do not wait for that, since the leader responds to clients. Each is held until the next
// append or heartbeat supersedes it, but at most until the second tick after the committed entry was
// appended. Raft tolerates late and lost messages.
//
// Raft also probes for lost entries with such appends. A heartbeat cannot do that, so it supersedes
// none that refers to an entry beyond its commit index.
//
// This halves the messages of a group, and a follower wakes once per entry instead of twice.
type commitUpdates struct {
	held []Message // one for each peer at most
	due  bool      // one of them cannot wait for another tick
}

// commitIsUrgent reports whether followers must learn of commits at once. A split waits for them,
// and so does a transfer after a change of the members, which its target must have applied.
func (r *Replica) commitIsUrgent() bool { return r.splitting.proposed || r.changing() }

// hold defers m if it is an append without entries, and drops a deferred one that m supersedes.
func (n *commitUpdates) hold(m Message) bool {
	if m.Type != raftpb.MsgApp && m.Type != raftpb.MsgHeartbeat {
		return false
	}
	if i := slices.IndexFunc(n.held, func(h Message) bool { return supersedes(&m, &h) }); i >= 0 {
		n.held = slices.Delete(n.held, i, i+1)
	}
	if m.Type == raftpb.MsgHeartbeat || len(m.Entries) > 0 {
		return false
	}
	n.held = append(n.held, m)
	return true
}

func supersedes(m, held *Message) bool {
	if m.To != held.To || m.Commit < held.Commit {
		return false
	}
	return m.Type == raftpb.MsgApp || held.Index <= m.Commit
}

// holdsOldCommit reports whether a deferred message commits an entry from before the last tick.
func (r *Replica) holdsOldCommit() bool {
	return slices.ContainsFunc(r.commitUpdates.held, func(m Message) bool { return r.AgeTicks(m.Commit) > 0 })
}

// release appends the deferred messages to sends once they are due.
func (n *commitUpdates) release(sends []Message) []Message {
	if !n.due {
		return sends
	}
	sends = append(sends, n.held...)
	clear(n.held)
	n.held, n.due = n.held[:0], false
	return sends
}
