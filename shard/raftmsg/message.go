// Package raftmsg holds Raft's messages and states as plain values, and owns their encoding.
//
// The types of package raftpb keep every number behind a pointer, and etcd-raft shares those pointers between
// messages. A copy of such a message is therefore no copy, and each number costs an allocation. Miruvor queues
// messages and writes its hints into them, so it uses the values of this package. It converts them, with the Raft
// methods and the Of functions, only where it calls etcd-raft.
//
// Log entries are the exception. The log shares them with etcd-raft, so they stay *raftpb.Entry. An entry is never
// modified once it is in a log or a message. [Entry] only creates them.
//
// The encoding is the protobuf of raft.proto. Every number is written, even a zero, and fields are in ascending order.
// These bytes are stored, sent and compared between replicas, so they must not depend on which fields etcd-raft
// happens to set, or on the version of the protobuf library.
package raftmsg

import "go.etcd.io/raft/v3/raftpb"

// Message is a raftpb.Message between two replicas. It lacks Responses, which only Raft's local messages have.
type Message struct {
	Type                            raftpb.MessageType
	Reject                          bool
	To, From                        uint64
	Term, LogTerm                   uint64
	Index, Commit, Vote, RejectHint uint64
	Entries                         []*raftpb.Entry
	Snapshot                        *Snapshot
	Context                         []byte
}

// MessageOf copies a message of etcd-raft. The copy shares only Entries and Context.
func MessageOf(m *raftpb.Message) Message {
	plain := Message{
		Type: m.GetType(), Reject: m.GetReject(), To: m.GetTo(), From: m.GetFrom(), Term: m.GetTerm(), LogTerm: m.GetLogTerm(),
		Index: m.GetIndex(), Commit: m.GetCommit(), Vote: m.GetVote(), RejectHint: m.GetRejectHint(), Entries: m.Entries, Context: m.Context,
	}
	if m.Snapshot != nil {
		at := m.Snapshot.GetMetadata()
		plain.Snapshot = &Snapshot{Metadata: SnapshotMetadata{ConfState: ConfStateOf(at.GetConfState()), Index: at.GetIndex(), Term: at.GetTerm()}}
	}
	return plain
}

// Raft returns a copy of m for etcd-raft, which may keep pointers into it. The message and its numbers take one
// allocation.
func (m *Message) Raft() *raftpb.Message {
	b := &struct {
		message                                                  raftpb.Message
		kind                                                     raftpb.MessageType
		reject                                                   bool
		to, from, term, logTerm, index, commit, vote, rejectHint uint64
	}{
		kind: m.Type, reject: m.Reject, to: m.To, from: m.From, term: m.Term, logTerm: m.LogTerm,
		index: m.Index, commit: m.Commit, vote: m.Vote, rejectHint: m.RejectHint,
	}
	out := &b.message
	out.Type, out.Reject, out.To, out.From, out.Term, out.LogTerm = &b.kind, &b.reject, &b.to, &b.from, &b.term, &b.logTerm
	out.Index, out.Commit, out.Vote, out.RejectHint = &b.index, &b.commit, &b.vote, &b.rejectHint
	out.Entries, out.Context = m.Entries, m.Context
	if m.Snapshot != nil {
		out.Snapshot = m.Snapshot.Raft()
	}
	return out
}

// Snapshot is a raftpb.Snapshot without data, which is sent outside Raft (R25).
type Snapshot struct{ Metadata SnapshotMetadata }

// SnapshotMetadata is the position and the membership of a snapshot.
type SnapshotMetadata struct {
	ConfState   ConfState
	Index, Term uint64
}

// Raft returns a copy of s for etcd-raft.
func (s *Snapshot) Raft() *raftpb.Snapshot {
	at := &s.Metadata
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{ConfState: at.ConfState.Raft(), Index: new(at.Index), Term: new(at.Term)}}
}

// HardState is the part of a replica's Raft state that must survive a restart.
type HardState struct{ Term, Vote, Commit uint64 }

// HardStateOf returns the hard state that a MsgStorageAppend asks to persist. It is empty if nothing has changed.
func HardStateOf(m *raftpb.Message) HardState {
	return HardState{Term: m.GetTerm(), Vote: m.GetVote(), Commit: m.GetCommit()}
}

// IsEmpty reports whether h is the zero value.
func (h HardState) IsEmpty() bool { return h == HardState{} }

// Raft returns a copy of h for etcd-raft.
func (h HardState) Raft() *raftpb.HardState {
	return &raftpb.HardState{Term: &h.Term, Vote: &h.Vote, Commit: &h.Commit}
}
