package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// commitUpdates defers appends without entries (R42). Most only carry a newer commit index, and
// writes do not wait for that, since the leader responds to clients. Each is held until the next
// append or heartbeat supersedes it. Raft tolerates late and lost messages.
//
// Raft also probes for lost entries with such appends, which a heartbeat cannot do. So one waits
// only for the next tick, unless its follower has acknowledged all that it refers to.
//
// This halves the messages of a group, and a follower wakes once per entry instead of twice.
type commitUpdates struct {
	held []Message // one for each peer at most
	due  bool      // one of them cannot wait for a heartbeat
}

// commitIsUrgent reports whether followers must learn of commits at once. A split waits for them,
// and so does a transfer after a change of the members, which its target must have applied.
func (r *Replica) commitIsUrgent() bool { return r.splitting.proposed || r.changing() }

// hold defers m if it only carries a commit index. Any message with at least the same index
// supersedes the deferred one.
func (n *commitUpdates) hold(m Message) bool {
	if m.Type != raftpb.MsgApp && m.Type != raftpb.MsgHeartbeat {
		return false
	}
	if i := slices.IndexFunc(n.held, func(h Message) bool { return h.To == m.To && h.Commit <= m.Commit }); i >= 0 {
		n.held = slices.Delete(n.held, i, i+1)
	}
	if m.Type == raftpb.MsgHeartbeat || len(m.Entries) > 0 {
		return false
	}
	n.held = append(n.held, m)
	return true
}

// fitsHeartbeat reports whether a message is deferred for a follower whose log matches up to
// an index, and a heartbeat would tell it as much.
func (n *commitUpdates) fitsHeartbeat(follower, match uint64) bool {
	for i := range n.held {
		if m := &n.held[i]; m.To == follower {
			return max(m.Index, m.Commit) <= match
		}
	}
	return false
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
