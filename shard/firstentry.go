package shard

import "github.com/miruvor/miruvor/shard/command"

// firstEntryPending reports whether this replica is a new leader that still has to propose the first entry of its
// term. That entry records the leader's replica ID in the log.
func (r *Replica) firstEntryPending() bool {
	return r.leaderTerm != 0 && r.firstEntryTerm != r.leaderTerm
}

// proposeFirstEntry records the new leader's ID in the log, so that a recovery can tell which replica led last. It
// proposes an entry without commands, whose header holds the ID.
//
// Every entry with writes has such a header too, so the next write records the ID in any case. proposeFirstEntry
// therefore proposes nothing if writes are queued, and does not retry if Raft drops its entry.
func (r *Replica) proposeFirstEntry() {
	if !r.firstEntryPending() {
		return
	}
	r.firstEntryTerm = r.leaderTerm
	if len(r.writes.queued) > 0 {
		return
	}
	h := r.nextHeader(r.AgreedTime(), 0)
	// Use up a proposal number although this entry has no commands. Otherwise the next entry would have the same
	// Header.First, which must identify an entry.
	r.writes.next++
	if r.node.Propose(command.AppendHeader(nil, h)) == nil {
		r.noteProposed(h)
	}
}
