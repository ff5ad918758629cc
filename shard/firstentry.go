package shard

import "github.com/miruvor/miruvor/shard/command"

// firstEntryPending reports whether this leader has yet to propose an entry with its ID in
// this term.
func (r *Replica) firstEntryPending() bool {
	return r.leaderTerm != 0 && r.firstEntryTerm != r.leaderTerm
}

// proposeFirstEntry puts the leader's replica ID into the log. The ID goes with the first writes of the term, or into
// an empty entry if no writes are queued. If Raft drops that proposal, later writes carry the ID.
func (r *Replica) proposeFirstEntry() {
	if !r.firstEntryPending() {
		return
	}
	r.firstEntryTerm = r.leaderTerm
	if len(r.writes.queued) > 0 {
		return
	}
	h := command.Header{Proposer: r.id, First: r.writes.next, Time: r.writes.clock.now()}
	// Use up a proposal number even for an empty entry, because each entry is identified by its first proposal
	// number.
	r.writes.next++
	_ = r.node.Propose(command.AppendHeader(nil, h))
}
