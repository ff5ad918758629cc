package transport

import (
	"math/bits"

	"github.com/planetscale/vtprotobuf/protohelpers"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// These are the protobuf tags (field number and wire type) of peer.proto. This package encodes and decodes
// peerpb.Frame without the generated code, which saves a copy of every message.
const (
	frameHello     = 1<<3 | uint64(protowire.BytesType)
	frameEnvelopes = 2<<3 | uint64(protowire.BytesType)

	envelopeShard       = 1<<3 | uint64(protowire.VarintType)
	envelopeGeneration  = 2<<3 | uint64(protowire.VarintType)
	envelopeFrom        = 3<<3 | uint64(protowire.VarintType)
	envelopeTo          = 4<<3 | uint64(protowire.VarintType)
	envelopeMessage     = 5<<3 | uint64(protowire.BytesType)
	envelopeJoin        = 6<<3 | uint64(protowire.VarintType)
	envelopeQuiesce     = 7<<3 | uint64(protowire.VarintType)
	envelopeDead        = 8<<3 | uint64(protowire.VarintType)
	envelopeNonce       = 9<<3 | uint64(protowire.VarintType)
	envelopeWant        = 10<<3 | uint64(protowire.VarintType)
	envelopeClock       = 11<<3 | uint64(protowire.VarintType)
	envelopeTermCheck   = 12<<3 | uint64(protowire.BytesType)
	envelopeChecksTerms = 13<<3 | uint64(protowire.VarintType)
	envelopeSynced      = 14<<3 | uint64(protowire.VarintType)
	envelopeDisk        = 15<<3 | uint64(protowire.VarintType)
)

// These protobuf tags take two bytes, because their field numbers are above 15.
const (
	envelopeRoom       = 16<<3 | uint64(protowire.VarintType)
	envelopeAgreedTime = 34<<3 | uint64(protowire.VarintType)
	envelopeStamp      = 35<<3 | uint64(protowire.VarintType)
	envelopeEcho       = 36<<3 | uint64(protowire.VarintType)
	envelopeSyncTo     = 37<<3 | uint64(protowire.VarintType)
	envelopeSyncedTo   = 38<<3 | uint64(protowire.VarintType)
	envelopeJournal    = 20<<3 | uint64(protowire.BytesType)
)

// frameOverhead is the most bytes that are added by wrapping a single envelope in a frame.
const frameOverhead = 16

func sendable(e *Envelope) bool {
	return e.Join || e.Want || e.Quiesce || e.Nonce != 0 || e.TermCheck != nil || e.Journal != nil || e.SyncTo != 0 || e.SyncedTo != 0 ||
		sendableType(e.Message.Type)
}

// sendableType reports whether a type of Raft message may be sent to another store. The other types are local to a
// store, or unsafe to send:
//   - A forwarded proposal could be applied twice (R11).
//   - A forwarded ReadIndex request could let a deposed leader serve a read (R12).
//   - A snapshot message may reach Raft only together with the snapshot's data (R25).
func sendableType(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp,
		raftpb.MsgVote, raftpb.MsgVoteResp,
		raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
		raftpb.MsgTimeoutNow:
		return true
	}
	return false
}

// outbound is a frame to be sent. It implements the marshalling methods that the gRPC codec in package vtcodec calls.
type outbound struct{ envelopes []outgoing }

// SizeVT returns the encoded size of the frame in bytes.
func (f *outbound) SizeVT() int {
	size := 0
	for i := range f.envelopes {
		size += f.envelopes[i].size
	}
	return size
}

// MarshalToSizedBufferVT writes the frame to the end of a buffer, as generated
// code does: back to front, so that every length is known when it is written.
func (f *outbound) MarshalToSizedBufferVT(to []byte) (int, error) {
	at := len(to)
	for i := len(f.envelopes) - 1; i >= 0; i-- {
		start, err := putEnvelope(to, at, &f.envelopes[i].Envelope)
		if err != nil {
			return 0, err
		}
		at = start
	}
	return len(to) - at, nil
}

// putEnvelope encodes e into the bytes just before to[end], and returns the offset of its first byte.
func putEnvelope(to []byte, end int, e *Envelope) (start int, err error) {
	at := putNumber(to, end, envelopeDisk, uint64(e.Disk))
	at = putNumber(to, at, envelopeSynced, e.Synced)
	if e.ChecksTerms {
		at = putNumber(to, at, envelopeChecksTerms, 1)
	}
	at = putWideNumber(to, at, envelopeSyncedTo, e.SyncedTo)
	at = putWideNumber(to, at, envelopeSyncTo, e.SyncTo)
	at = putWideNumber(to, at, envelopeEcho, e.Echo)
	at = putWideNumber(to, at, envelopeStamp, e.Stamp)
	at = putWideNumber(to, at, envelopeAgreedTime, e.AgreedTime)
	at = putWideNumber(to, at, envelopeRoom, uint64(e.Room))
	if e.Journal != nil {
		n, err := e.Journal.MarshalToSizedBufferVT(to[:at])
		if err != nil {
			return 0, err
		}
		at = protohelpers.EncodeVarint(to, at-n, uint64(n))
		at = protohelpers.EncodeVarint(to, at, envelopeJournal)
	}
	if e.TermCheck != nil {
		n, err := e.TermCheck.MarshalToSizedBufferVT(to[:at])
		if err != nil {
			return 0, err
		}
		at = protohelpers.EncodeVarint(to, at-n, uint64(n))
		at = putTag(to, at, envelopeTermCheck)
	}
	at = putNumber(to, at, envelopeClock, e.Clock)
	if e.Want {
		at = putNumber(to, at, envelopeWant, 1)
	}
	at = putNumber(to, at, envelopeNonce, e.Nonce)
	for i := len(e.Dead) - 1; i >= 0; i-- {
		at = putNumber(to, at, envelopeDead, uint64(e.Dead[i]))
	}
	if e.Quiesce {
		at = putNumber(to, at, envelopeQuiesce, 1)
	}
	if e.Join {
		at = putNumber(to, at, envelopeJoin, 1)
	}
	n := e.Message.Size()
	e.Message.AppendTo(to[at-n : at-n : at])
	at = protohelpers.EncodeVarint(to, at-n, uint64(n))
	at = putTag(to, at, envelopeMessage)
	at = putNumber(to, at, envelopeTo, uint64(e.To))
	at = putNumber(to, at, envelopeFrom, uint64(e.From))
	at = putNumber(to, at, envelopeGeneration, uint64(e.Generation))
	at = putNumber(to, at, envelopeShard, uint64(e.Shard))
	at = protohelpers.EncodeVarint(to, at, uint64(end-at))
	return putTag(to, at, frameEnvelopes), nil
}

func putNumber(to []byte, end int, tag, v uint64) int {
	if v == 0 {
		return end
	}
	return putTag(to, protohelpers.EncodeVarint(to, end, v), tag)
}

// putWideNumber is putNumber for a tag of two bytes.
func putWideNumber(to []byte, end int, tag, v uint64) int {
	if v == 0 {
		return end
	}
	return protohelpers.EncodeVarint(to, protohelpers.EncodeVarint(to, end, v), tag)
}

// putTag writes a tag of one byte.
func putTag(to []byte, end int, tag uint64) int {
	to[end-1] = byte(tag)
	return end - 1
}

// sizeOf returns the bytes that an envelope adds to a frame.
func sizeOf(e *Envelope) int {
	message := e.Message.Size()
	inner := sizeNumber(uint64(e.Shard)) + sizeNumber(uint64(e.Generation)) +
		sizeNumber(uint64(e.From)) + sizeNumber(uint64(e.To)) +
		1 + sizeVarint(uint64(message)) + message
	for _, set := range [...]bool{e.Join, e.Want, e.ChecksTerms} {
		if set {
			inner += sizeNumber(1)
		}
	}
	if e.Quiesce {
		inner += sizeNumber(1)
	}
	inner += sizeWideNumber(e.Echo) + sizeWideNumber(e.Stamp) + sizeWideNumber(e.AgreedTime) + sizeWideNumber(uint64(e.Room))
	inner += sizeWideNumber(e.SyncTo) + sizeWideNumber(e.SyncedTo)
	for _, store := range e.Dead {
		inner += sizeNumber(uint64(store))
	}
	if e.TermCheck != nil {
		check := e.TermCheck.SizeVT()
		inner += 1 + sizeVarint(uint64(check)) + check
	}
	if e.Journal != nil {
		inner += sizeVarint(envelopeJournal) + protowire.SizeBytes(e.Journal.SizeVT())
	}
	inner += sizeNumber(e.Nonce) + sizeNumber(e.Clock) + sizeNumber(e.Synced) + sizeNumber(uint64(e.Disk))
	return 1 + sizeVarint(uint64(inner)) + inner
}

func sizeNumber(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + sizeVarint(v)
}

func sizeWideNumber(v uint64) int {
	if v == 0 {
		return 0
	}
	return 2 + sizeVarint(v)
}

func sizeVarint(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }
