package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// commitUpdates delays Raft appends that have no entries (R42). This halves the messages of a group, and a follower
// wakes once per entry instead of twice.
//
// Most empty appends only tell a follower the new commit index. Delaying them does not slow writes, because the
// leader answers clients without waiting for followers to learn of the commit. It is also safe, because Raft
// tolerates late and lost messages. A delayed append is dropped if a later append or heartbeat supersedes it.
// Otherwise it is sent no later than the second tick after the committed entry was added to the log.
//
// Raft also sends empty appends as probes, to find out whether a follower has missed entries. Two rules make sure
// that probes get through:
//   - A heartbeat cannot probe. So it does not supersede an append that refers to an entry beyond the heartbeat's
//     commit index.
//   - An empty append inherits the age of the one that it replaces. Under load, each read round replaces the waiting
//     probe, so otherwise no probe would ever get old enough to be sent.
type commitUpdates struct {
	held []heldAppend // the delayed appends, at most one for each peer
	due  bool         // due is set when the empty Raft appends in "held" have waited long enough, and must all be sent.
}

type heldAppend struct {
	Message
	// ticked is set if a tick has passed while this append was held back. The append must then be sent at the next
	// tick. If a newer append replaces this one, it inherits the flag.
	ticked bool
}

// commitIsUrgent reports whether the leader must tell its followers of each commit without delay. There are two such
// cases:
//   - A split is under way. It waits for the followers.
//   - A membership change is under way. A follower must apply the change before leadership can be transferred to it.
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

// To save messages, a leader holds back Raft appends that have no entries. Most of them only announce a commit. tick
// decides whether they must be sent now, and sets n.due if so. All are sent as soon as one of them meets either
// condition:
//   - The append was already waiting at the previous tick.
//   - It announces the commit of an entry that was already in the log at the previous tick.
func (n *commitUpdates) tick(ageTicks func(index uint64) int) {
	n.due = slices.ContainsFunc(n.held, func(h heldAppend) bool { return h.ticked || ageTicks(h.Commit) > 0 })
	for i := range n.held {
		n.held[i].ticked = true
	}
}

// To save messages, a leader holds back Raft appends that have no entries. If they have waited long enough (n.due),
// release adds them all to "sends". It returns the resulting slice.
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
