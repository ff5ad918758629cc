package raftmsg

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// These are the field numbers of raft.proto. All are below 16, so each tag takes one byte.
const (
	messageType       = 1
	messageTo         = 2
	messageFrom       = 3
	messageTerm       = 4
	messageLogTerm    = 5
	messageIndex      = 6
	messageEntries    = 7
	messageCommit     = 8
	messageSnapshot   = 9
	messageReject     = 10
	messageRejectHint = 11
	messageContext    = 12
	messageVote       = 13
	messageResponses  = 14

	entryType  = 1
	entryTerm  = 2
	entryIndex = 3
	entryData  = 4

	snapshotMetadata = 2

	metadataConfState = 1
	metadataIndex     = 2
	metadataTerm      = 3

	confVoters         = 1
	confLearners       = 2
	confVotersOutgoing = 3
	confLearnersNext   = 4
	confAutoLeave      = 5

	changeTransition = 1
	changeChanges    = 2
	changeContext    = 3

	singleType   = 1
	singleNodeID = 2
)

// Marshal returns the encoding of m.
func (m *Message) Marshal() []byte { return m.AppendTo(make([]byte, 0, m.Size())) }

// AppendTo appends the encoding of m, which takes [Message.Size] bytes.
func (m *Message) AppendTo(b []byte) []byte {
	b = appendNumber(b, messageType, uint64(m.Type))
	b = appendNumber(b, messageTo, m.To)
	b = appendNumber(b, messageFrom, m.From)
	b = appendNumber(b, messageTerm, m.Term)
	b = appendNumber(b, messageLogTerm, m.LogTerm)
	b = appendNumber(b, messageIndex, m.Index)
	for _, e := range m.Entries {
		b = appendLength(b, messageEntries, EntrySize(e))
		b = appendNumber(b, entryType, uint64(e.GetType()))
		b = appendNumber(b, entryTerm, e.GetTerm())
		b = appendNumber(b, entryIndex, e.GetIndex())
		b = appendBytes(b, entryData, e.Data)
	}
	b = appendNumber(b, messageCommit, m.Commit)
	b = appendBytes(b, messageSnapshot, m.Snapshot.marshal())
	b = appendNumber(b, messageReject, protowire.EncodeBool(m.Reject))
	b = appendNumber(b, messageRejectHint, m.RejectHint)
	b = appendBytes(b, messageContext, m.Context)
	return appendNumber(b, messageVote, m.Vote)
}

// Size returns the length of the encoding of m.
func (m *Message) Size() int {
	size := sizeNumber(uint64(m.Type)) + sizeNumber(m.To) + sizeNumber(m.From) + sizeNumber(m.Term) + sizeNumber(m.LogTerm) +
		sizeNumber(m.Index) + sizeNumber(m.Commit) + sizeBytes(m.Snapshot.marshal()) + sizeNumber(protowire.EncodeBool(m.Reject)) +
		sizeNumber(m.RejectHint) + sizeBytes(m.Context) + sizeNumber(m.Vote)
	for _, e := range m.Entries {
		size += 1 + protowire.SizeBytes(EntrySize(e))
	}
	return size
}

// EntrySize returns the length of the encoding of e.
func EntrySize(e *raftpb.Entry) int {
	return sizeNumber(uint64(e.GetType())) + sizeNumber(e.GetTerm()) + sizeNumber(e.GetIndex()) + sizeBytes(e.Data)
}

// marshal returns nil if s is nil.
func (s *Snapshot) marshal() []byte {
	if s == nil {
		return nil
	}
	b := appendBytes(nil, metadataConfState, s.Metadata.ConfState.Marshal())
	b = appendNumber(b, metadataIndex, s.Metadata.Index)
	b = appendNumber(b, metadataTerm, s.Metadata.Term)
	return appendBytes(nil, snapshotMetadata, b)
}

// Marshal returns the encoding of c.
func (c *ConfState) Marshal() []byte {
	b := appendNumbers(nil, confVoters, c.Voters)
	b = appendNumbers(b, confLearners, c.Learners)
	b = appendNumbers(b, confVotersOutgoing, c.VotersOutgoing)
	b = appendNumbers(b, confLearnersNext, c.LearnersNext)
	return appendNumber(b, confAutoLeave, protowire.EncodeBool(c.AutoLeave))
}

// Marshal returns the encoding of c, which is the data of its log entry.
func (c *ConfChangeV2) Marshal() []byte {
	b := appendNumber(nil, changeTransition, uint64(c.Transition))
	for _, single := range c.Changes {
		kind := appendNumber(nil, singleType, uint64(single.Type))
		b = appendBytes(b, changeChanges, appendNumber(kind, singleNodeID, single.NodeID))
	}
	return appendBytes(b, changeContext, c.Context)
}

func appendNumber(b []byte, field byte, v uint64) []byte {
	return protowire.AppendVarint(append(b, field<<3|byte(protowire.VarintType)), v)
}

func appendNumbers(b []byte, field byte, list []uint64) []byte {
	for _, v := range list {
		b = appendNumber(b, field, v)
	}
	return b
}

func appendLength(b []byte, field byte, length int) []byte {
	return protowire.AppendVarint(append(b, field<<3|byte(protowire.BytesType)), uint64(length))
}

// appendBytes omits the field if v is nil, but not if v is merely empty.
func appendBytes(b []byte, field byte, v []byte) []byte {
	if v == nil {
		return b
	}
	return append(appendLength(b, field, len(v)), v...)
}

func sizeNumber(v uint64) int { return 1 + protowire.SizeVarint(v) }

func sizeBytes(v []byte) int {
	if v == nil {
		return 0
	}
	return 1 + protowire.SizeBytes(len(v))
}
