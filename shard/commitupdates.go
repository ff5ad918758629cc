package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// commitUpdates delays Raft appends that have no entries (R42). This halves a group's messages, and wakes a follower
// once per entry instead of twice.
//
// Most empty appends only tell a follower that an entry is committed. Clients do not wait for this message, and Raft
// tolerates late or lost messages. So the leader holds the append back, at most until the entry is two ticks old. If
// a later append or heartbeat carries the same information, the held append is dropped.
//
// Other empty appends are probes, which ask whether a follower has missed entries. Two rules make sure that probes
// get sent:
//   - A heartbeat does not replace an append that refers to an entry beyond the heartbeat's commit index.
//   - When one empty append replaces another, the waiting time is not reset. Under load, every read round produces a
//     new probe, so a reset would delay probes for ever.
type commitUpdates struct {
	held []heldAppend // the delayed appends, at most one for each peer
	due  bool         // due is set when the empty Raft appends in "held" have waited long enough, and must all be sent.
}

type heldAppend struct {
	Message
	// ticked is set once this delayed Raft append has waited through one tick. The append must then be sent at the
	// next tick. The flag stays set if a newer append takes this one's place.
	ticked bool
}

// commitIsUrgent reports whether the leader must tell its followers of each commit without delay. A delay would slow
// down two things:
//   - A split, which waits for the followers to apply its entries.
//   - A membership change, which a follower must apply before it can take over as leader.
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

// take removes and returns the delayed append for a peer, if its commit index is above the given one.
func (n *commitUpdates) take(peer, above uint64) (m Message, found bool) {
	i := slices.IndexFunc(n.held, func(h heldAppend) bool { return h.To == peer && h.Commit > above })
	if i < 0 {
		return m, false
	}
	m = n.held[i].Message
	n.held = slices.Delete(n.held, i, i+1)
	return m, true
}

func supersedes(m, held *Message) bool {
	if m.To != held.To || m.Commit < held.Commit {
		return false
	}
	return m.Type == raftpb.MsgApp || held.Index <= m.Commit
}

// To save messages, a leader delays Raft appends that have no entries. The method "tick" sets n.due when it is time
// to send all delayed appends. Either of these reasons is enough:
//   - An append has been waiting since before the previous tick.
//   - An append announces the commit of an entry that is older than the previous tick.
func (n *commitUpdates) tick(ageTicks func(index uint64) int) {
	n.due = slices.ContainsFunc(n.held, func(h heldAppend) bool { return h.ticked || ageTicks(h.Commit) > 0 })
	for i := range n.held {
		n.held[i].ticked = true
	}
}

// If n.due is set, the method "release" moves all delayed appends to the slice "sends". It returns that slice.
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
