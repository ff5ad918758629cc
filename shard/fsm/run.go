package fsm

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
)

// Run is a sequence of committed entries that the state machine applies together. It also holds this replica's
// proposals for those entries.
type Run struct {
	Entries []*raftpb.Entry
	Bound   []Bound
	Flusher Flusher // commits the buffered writes if they grow large; may be nil
	Cache   *Cache  // may be nil; a machine keeps using the first Cache that it gets
	// Newest is the highest feature level that the replica supports. Zero means the level of this build.
	Newest level.Level
	// Pauser, unless nil, lets other shards work during a long Apply. It is called each time another PauseBytes bytes
	// have been read.
	Pauser     Pauser
	PauseBytes int

	// Machine.Apply sets the fields below.

	// Changes are the new configurations that the entries have produced, in order.
	Changes []Reconfiguration
	// Beyond is used if one of the entries removes this replica from its Raft group. The replica applies nothing
	// beyond that entry, so it never learns the outcomes of later proposals. Machine.Apply moves those proposals from
	// Run.Bound to Beyond.
	Beyond []Bound
	Time   uint64 // the shard's time after the last entry
	// Full is set if the buffered writes have reached their size limit, FullWeight. If Run.Flusher is nil, the caller
	// must then commit them to the engine before it calls Machine.Apply again.
	Full bool
	// Marked is set if Machine.Apply has accepted a Mark command, which begins a shard split. It holds the command's
	// Value, an encoded description of the split. In that case, Entries has only one entry.
	Marked []byte
	// Verify is set if Machine.Apply has applied a Verify command, which serves to compare the replicas' data. It
	// holds the encoded range of keys that this replica must now hash. In that case, Entries has only one entry.
	Verify []byte
	// SetsGate is set if an entry holds a SetGate or a SetMajoritySync, whose leader may wait for this replica's next
	// sync (G6, R96).
	SetsGate bool
}

// Bound holds the proposals that wait for the outcome of the log entry at Index.
type Bound struct {
	Index     uint64
	Proposals []*Proposal // in the order of the entry's commands
}

// Flusher commits a machine's buffered writes in the middle of Machine.Apply, when they have grown large. FlushEarly
// must call Machine.Flush, commit the batch, and call Machine.Committed.
type Flusher interface{ FlushEarly(m *Machine) error }

// Bytes is the size of the entries' data.
func (r *Run) Bytes() int {
	bytes := 0
	for i := range r.Entries {
		bytes += len(r.Entries[i].Data)
	}
	return bytes
}

// HasLastPiece reports whether applying r may call Pauser.AwaitJoin. It decodes all entries.
func (r *Run) HasLastPiece() bool {
	var c command.Command
	for i := range r.Entries {
		e := r.Entries[i]
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		for _, d, err := command.Decode(e.Data); err == nil && d.Next(&c); {
			if c.Kind == command.TxnPiece && c.Piece().Last {
				return true
			}
		}
	}
	return false
}

// Boundary reports whether r consists of an entry that must be applied on its own, such as RaiseLevel. The engine
// batch must be committed right after such an entry (L5).
func (r *Run) Boundary() bool { return len(r.Entries) == 1 && IsBoundary(r.Entries[0]) }

// IsBoundary reports whether an entry must be applied on its own, with the engine batch committed right after it
// (L5).
func IsBoundary(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && command.IsBoundary(e.Data)
}

// Reconfigured reports whether the applied entries have changed the members, raised the fence, or completed a split
// of the shard. Call it after Machine.Apply.
func (r *Run) Reconfigured() bool { return len(r.Changes) > 0 }
