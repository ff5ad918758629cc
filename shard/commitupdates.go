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
// none that refers to an entry beyond its commit index. Under load each read round brings a new
// probe with a fresh commit index, so an empty append keeps the age of the one that it replaces.
//
// This halves the messages of a group, and a follower wakes once per entry instead of twice.
type commitUpdates struct {
	held []heldAppend // one for each peer at most
	due  bool         // one of them cannot wait for another tick
}

type heldAppend struct {
	Message
	ticked bool // it, or one that it replaced, was held at the last tick
}

// commitIsUrgent reports whether followers must learn of commits at once. A split waits for them,
// and so does a transfer after a change of the members, which its target must have applied.
func (r *Replica) commitIsUrgent() bool { return r.splitting.proposed || r.changing() }

// hold defers m if it is an append without entries, and drops a deferred one that m supersedes.
func (n *commitUpdates) hold(m Message) bool {
	if m.Type != raftpb.MsgApp && m.Type != raftpb.MsgHeartbeat {
		return false
	}
	ticked := false
	if i := slices.IndexFunc(n.held, func(h heldAppend) bool { return supersedes(&m, &h.Message) }); i >= 0 {
		ticked = n.held[i].ticked
		n.held = slices.Delete(n.held, i, i+1)
	}
	if m.Type == raftpb.MsgHeartbeat || len(m.Entries) > 0 {
		return false
	}
	n.held = append(n.held, heldAppend{Message: m, ticked: ticked})
	return true
}

func supersedes(m, held *Message) bool {
	if m.To != held.To || m.Commit < held.Commit {
		return false
	}
	return m.Type == raftpb.MsgApp || held.Index <= m.Commit
}

// tick makes the deferred messages due if one was held at the last tick too, or commits an entry
// from before it.
func (n *commitUpdates) tick(ageTicks func(index uint64) int) {
	n.due = slices.ContainsFunc(n.held, func(h heldAppend) bool { return h.ticked || ageTicks(h.Commit) > 0 })
	for i := range n.held {
		n.held[i].ticked = true
	}
}

// release appends the deferred messages to sends once they are due.
func (n *commitUpdates) release(sends []Message) []Message {
	if !n.due {
		return sends
	}
	for i := range n.held {
		sends = append(sends, n.held[i].Message)
	}
	clear(n.held)
	n.held, n.due = n.held[:0], false
	return sends
}
