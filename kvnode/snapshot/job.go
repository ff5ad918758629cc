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

// Header says whose state goes to whom.
type Header struct {
	Shard      ident.ShardID
	Generation uint32
	From, To   ident.PeerID
	// Message is MsgSnap. In a header that a Source made, its metadata is that
	// of the data.
	Message raftpb.Message
	// Bytes is what the sender expects to send.
	Bytes uint64
	// Wanted says that To has not acted yet and begins with the state.
	Wanted bool
	// Level is the feature level of the state (L6).
	Level level.Level
}

// Job is a state to send. Who carries it releases the view and calls Done, once.
type Job struct {
	Header
	View engine.View
	// Done says how it ended; nil: it was installed.
	Done func(error)
	// Sent counts the bytes on their way so far, of about Total.
	Sent, Total atomic.Uint64
}

// End ends a job.
func (j *Job) End(err error) {
	j.View.Release()
	j.Done(err)
}

// wire is what travels of a header, but for the hello.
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

// readHeader reads what a store sent, and checks what Raft trusts blindly.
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
		return h, fmt.Errorf("a snapshot comes with a message that is none: %v", m.Type)
	case h.From.Store() != from, m.From != uint64(h.From), m.To != uint64(h.To):
		return h, fmt.Errorf("store %v sends the snapshot of %v to %v", from, h.From, h.To)
	}
	return h, nil
}
