package snapshot

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Header describes a snapshot, its sender and its receiver.
type Header struct {
	Shard      ident.ShardID
	Generation uint32
	From, To   ident.PeerID
	// Message is Raft's MsgSnap. The data that is sent may be newer than the snapshot that Raft asked for, so
	// Source.Header updates the message's metadata to match the data.
	Message raftmsg.Message
	// Bytes is the sender's estimate of the snapshot's size.
	Bytes uint64
	// Wanted is true if the receiving replica has not started yet, and needs this snapshot as its initial state.
	Wanted bool
	// Level is the feature level of the data in the snapshot. It says which formats the receiver must understand
	// (L6).
	Level level.Level
}

// Job is the task of sending one snapshot to another store. Its final owner must call End exactly once.
type Job struct {
	Header
	View engine.View
	// Done is called with the result, which is nil if the receiver has installed the snapshot.
	Done func(error)
	// Sent counts the bytes sent so far. Total is an estimate of the snapshot's size.
	Sent, Total atomic.Uint64
}

// End finishes the sending of a snapshot. It releases j.View, from which the data was read, and passes the result to
// j.Done.
func (j *Job) End(err error) {
	j.View.Release()
	j.Done(err)
}

// wire converts the header to its protobuf form. It leaves the handshake field Hello empty, for the transport to fill
// in.
func (h *Header) wire() *peerpb.SnapshotHeader {
	return &peerpb.SnapshotHeader{
		Shard: uint64(h.Shard), Generation: h.Generation, From: uint64(h.From), To: uint64(h.To),
		Message: h.Message.Marshal(), Bytes: h.Bytes, Wanted: h.Wanted, Level: uint32(h.Level),
	}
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
	case m.Type != raftpb.MsgSnap, m.Snapshot == nil, m.Snapshot.Metadata.Index == 0, len(m.Entries) > 0:
		return h, fmt.Errorf("a snapshot header has an invalid Raft message: %v", m.Type)
	case h.From.Store() != from, m.From != uint64(h.From), m.To != uint64(h.To):
		return h, fmt.Errorf("store %v sends the snapshot of %v to %v", from, h.From, h.To)
	}
	return h, nil
}
