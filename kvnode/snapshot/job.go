package snapshot

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// Header describes a snapshot, its sender and its receiver.
type Header struct {
	Shard      ident.ShardID
	Generation uint32
	From, To   ident.PeerID
	// Message is Raft's MsgSnap. In a header from a Source, the message's metadata describes the data that is really
	// sent, which may be newer than Raft asked for.
	Message raftpb.Message
	// Bytes is what the sender expects to send.
	Bytes uint64
	// Wanted means that the receiving replica has not started yet and is initialized from this snapshot.
	Wanted bool
	// Level is the feature level of the state (L6).
	Level level.Level
}

// Job is a snapshot to send. Its owner calls End once.
type Job struct {
	Header
	View engine.View
	// Done is called with the result, which is nil if the receiver has installed the snapshot.
	Done func(error)
	// Sent counts the bytes sent so far. Total is an estimate of the snapshot's size.
	Sent, Total atomic.Uint64
}

// End releases the view and reports the result.
func (j *Job) End(err error) {
	j.View.Release()
	j.Done(err)
}

// wire converts the header to its protobuf form. The transport fills in the handshake (hello).
func (h *Header) wire() (*peerpb.SnapshotHeader, error) {
	message, err := h.Message.Marshal()
	if err != nil {
		return nil, fmt.Errorf("write the message of a snapshot: %w", err)
	}
	return &peerpb.SnapshotHeader{
		Shard: uint64(h.Shard), Generation: h.Generation, From: uint64(h.From), To: uint64(h.To),
		Message: message, Bytes: h.Bytes, Wanted: h.Wanted, Level: uint32(h.Level),
	}, nil
}

// readHeader decodes a header and validates the fields that Raft does not check.
func readHeader(from ident.StoreID, w *peerpb.SnapshotHeader) (Header, error) {
	h := Header{
		Shard: ident.ShardID(w.GetShard()), Generation: w.GetGeneration(),
		From: ident.PeerID(w.GetFrom()), To: ident.PeerID(w.GetTo()), Bytes: w.GetBytes(),
		Wanted: w.GetWanted(), Level: level.Of(w.GetLevel()),
	}
	m := &h.Message
	if err := m.Unmarshal(w.GetMessage()); err != nil {
		return h, fmt.Errorf("read the message of a snapshot: %w", err)
	}
	switch {
	case m.Type != raftpb.MsgSnap, m.Snapshot == nil, m.Snapshot.Metadata.Index == 0, len(m.Entries) > 0, len(m.Responses) > 0:
		return h, fmt.Errorf("a snapshot header has an invalid Raft message: %v", m.Type)
	case h.From.Store() != from, m.From != uint64(h.From), m.To != uint64(h.To):
		return h, fmt.Errorf("store %v sends the snapshot of %v to %v", from, h.From, h.To)
	}
	return h, nil
}
