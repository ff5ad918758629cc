package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// commitUpdates delays Raft appends that have no entries (R42). This halves the messages of a group, and a follower
// wakes once per entry instead of twice.
//
// Most empty appends only carry a newer commit index. Writes do not wait for that, since the leader responds to
// clients, and Raft tolerates late and lost messages. An empty append is held until the next append or heartbeat
// supersedes it, but at most until the second tick after the committed entry was appended.
//
// Raft also uses empty appends to probe for lost entries, which a heartbeat cannot do. So a heartbeat does not
// supersede an append that refers to an entry beyond the heartbeat's commit index. Under load, each read round
// produces a new probe with a fresh commit index. To keep probes from being delayed forever, an empty append inherits
// the age of the append that it replaces.
type commitUpdates struct {
	held []heldAppend // one for each peer at most
	due  bool         // some held append cannot wait for another tick
}

type heldAppend struct {
	Message
	ticked bool // ticked is set if this append, or an append that it replaced, was already held at the last tick.
}

// commitIsUrgent reports whether followers must learn of commits at once. That is so during a split, which waits for
// the followers. It is also so during a membership change, because a leader transfer must wait until its target has
// applied the change.
func (r *Replica) commitIsUrgent() bool { return r.splitting.proposed || r.changing() }

// hold delays the message if it is an append without entries, and reports whether the message was delayed. It also
// drops an earlier delayed append that the message supersedes.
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

// tick marks the held appends as due if any of them was already held at the previous tick, or commits an entry that
// was appended before that tick.
func (n *commitUpdates) tick(ageTicks func(index uint64) int) {
	n.due = slices.ContainsFunc(n.held, func(h heldAppend) bool { return h.ticked || ageTicks(h.Commit) > 0 })
	for i := range n.held {
		n.held[i].ticked = true
	}
}

// release appends the delayed messages to the given slice if they are due, and returns the slice.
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
