package shard

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/command"
)

// Epoch is the newest term whose leader the state knows. Recovery without some store needs to
// know whether that store led last (R22). Only leaders propose, so the proposer in an entry's
// header led in the entry's term (R4).
type Epoch struct {
	Term   uint64
	Leader ident.PeerID
}

// firstEntryPending reports whether this leader has yet to propose an entry with its ID in
// this term.
func (r *Replica) firstEntryPending() bool {
	return r.leaderTerm != 0 && r.firstEntryTerm != r.leaderTerm
}

// proposeFirstEntry puts the leader's ID into the log, with the first writes of its term or in
// an empty entry. If raft drops it, later writes carry the ID.
func (r *Replica) proposeFirstEntry() {
	if !r.firstEntryPending() {
		return
	}
	r.firstEntryTerm = r.leaderTerm
	if len(r.writes.queued) > 0 {
		return
	}
	h := command.Header{Proposer: r.id, First: r.writes.next, Time: r.writes.clock.now()}
	r.writes.next++ // an entry is identified by its first number
	_ = r.node.Propose(command.AppendHeader(nil, h))
}
