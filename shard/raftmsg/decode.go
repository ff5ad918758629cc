package raftmsg

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// Unmarshal replaces m by the encoded message. It keeps no reference to the given buffer. The entries share a [Block].
func (m *Message) Unmarshal(from []byte) error {
	*m = Message{}
	var entries Block
	r := reader{rest: from}
	for r.next() {
		switch r.field {
		case messageType:
			m.Type = raftpb.MessageType(r.number())
		case messageTo:
			m.To = r.number()
		case messageFrom:
			m.From = r.number()
		case messageTerm:
			m.Term = r.number()
		case messageLogTerm:
			m.LogTerm = r.number()
		case messageIndex:
			m.Index = r.number()
		case messageEntries:
			if entries.cells == nil {
				entries = NewBlock(1 + count(r.rest, messageEntries))
			}
			var e Entry
			r.check(e.unmarshal(r.bytes()))
			entries.Add(e)
		case messageCommit:
			m.Commit = r.number()
		case messageSnapshot:
			m.Snapshot = cmp.Or(m.Snapshot, &Snapshot{})
			r.check(m.Snapshot.unmarshal(r.bytes()))
		case messageReject:
			m.Reject = r.number() != 0
		case messageRejectHint:
			m.RejectHint = r.number()
		case messageContext:
			m.Context = bytes.Clone(r.bytes())
		case messageVote:
			m.Vote = r.number()
		case messageResponses:
			return errors.New("a message within a message")
		}
	}
	m.Entries = entries.Entries()
	return r.err
}

func count(from []byte, field int32) (n int) {
	r := reader{rest: from}
	for r.next() {
		if r.field == field {
			n++
		}
	}
	return n
}

func (e *Entry) unmarshal(from []byte) error {
	r := reader{rest: from}
	for r.next() {
		switch r.field {
		case entryType:
			e.Type = raftpb.EntryType(r.number())
		case entryTerm:
			e.Term = r.number()
		case entryIndex:
			e.Index = r.number()
		case entryData:
			e.Data = bytes.Clone(r.bytes())
		}
	}
	return r.err
}

func (s *Snapshot) unmarshal(from []byte) error {
	r := reader{rest: from}
	for r.next() {
		if r.field == snapshotMetadata {
			r.check(s.Metadata.unmarshal(r.bytes()))
		}
	}
	return r.err
}

func (s *SnapshotMetadata) unmarshal(from []byte) error {
	r := reader{rest: from}
	for r.next() {
		switch r.field {
		case metadataConfState:
			r.check(s.ConfState.merge(r.bytes()))
		case metadataIndex:
			s.Index = r.number()
		case metadataTerm:
			s.Term = r.number()
		}
	}
	return r.err
}

// Unmarshal replaces c by the encoded membership.
func (c *ConfState) Unmarshal(from []byte) error {
	*c = ConfState{}
	return c.merge(from)
}

func (c *ConfState) merge(from []byte) error {
	r := reader{rest: from}
	for r.next() {
		switch r.field {
		case confVoters:
			c.Voters = r.appendNumbers(c.Voters)
		case confLearners:
			c.Learners = r.appendNumbers(c.Learners)
		case confVotersOutgoing:
			c.VotersOutgoing = r.appendNumbers(c.VotersOutgoing)
		case confLearnersNext:
			c.LearnersNext = r.appendNumbers(c.LearnersNext)
		case confAutoLeave:
			c.AutoLeave = r.number() != 0
		}
	}
	return r.err
}

// Unmarshal replaces c by the encoded change. It keeps no reference to the given buffer.
func (c *ConfChangeV2) Unmarshal(from []byte) error {
	*c = ConfChangeV2{}
	r := reader{rest: from}
	for r.next() {
		switch r.field {
		case changeTransition:
			c.Transition = raftpb.ConfChangeTransition(r.number())
		case changeChanges:
			var single ConfChangeSingle
			r.check(single.unmarshal(r.bytes()))
			c.Changes = append(c.Changes, single)
		case changeContext:
			c.Context = bytes.Clone(r.bytes())
		}
	}
	return r.err
}

func (c *ConfChangeSingle) unmarshal(from []byte) error {
	r := reader{rest: from}
	for r.next() {
		switch r.field {
		case singleType:
			c.Type = raftpb.ConfChangeType(r.number())
		case singleNodeID:
			c.NodeID = r.number()
		}
	}
	return r.err
}

// reader iterates over the fields of a protobuf message. It stops at the first error.
type reader struct {
	rest []byte
	err  error

	// These describe the current field.
	field   int32
	kind    protowire.Type
	varint  uint64
	content []byte
}

// next advances to the next field, and reports whether there is one.
func (r *reader) next() bool {
	if len(r.rest) == 0 || r.err != nil {
		return false
	}
	field, kind, n := protowire.ConsumeTag(r.rest)
	if n < 0 {
		r.err = protowire.ParseError(n)
		return false
	}
	r.field, r.kind = int32(field), kind
	r.rest, r.varint, r.content = r.rest[n:], 0, nil
	switch r.kind {
	case protowire.VarintType:
		r.varint, n = protowire.ConsumeVarint(r.rest)
	case protowire.BytesType:
		r.content, n = protowire.ConsumeBytes(r.rest)
	default:
		n = protowire.ConsumeFieldValue(field, kind, r.rest)
	}
	if n < 0 {
		r.err = protowire.ParseError(n)
		return false
	}
	if !field.IsValid() {
		r.err = fmt.Errorf("field number %d", r.field)
		return false
	}
	r.rest = r.rest[n:]
	return true
}

func (r *reader) number() uint64 {
	if r.kind != protowire.VarintType {
		r.wrongKind()
	}
	return r.varint
}

func (r *reader) bytes() []byte {
	if r.kind != protowire.BytesType {
		r.wrongKind()
	}
	return r.content
}

// appendNumbers reads an element of a repeated field. Protobuf allows a writer to pack several into a byte string.
func (r *reader) appendNumbers(list []uint64) []uint64 {
	if r.kind != protowire.BytesType {
		return append(list, r.number())
	}
	for packed := r.content; len(packed) > 0; {
		v, n := protowire.ConsumeVarint(packed)
		if n < 0 {
			r.check(protowire.ParseError(n))
			break
		}
		list, packed = append(list, v), packed[n:]
	}
	return list
}

func (r *reader) wrongKind() { r.check(fmt.Errorf("field %d has the wire type %d", r.field, r.kind)) }

func (r *reader) check(err error) {
	if r.err == nil {
		r.err = err
	}
}
