package fsm

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
)

// Run is a sequence of committed entries that the state machine applies together. It also holds this replica's
// proposals for those entries.
type Run struct {
	Entries []raftpb.Entry
	Bound   []Bound
	Flusher Flusher // may be nil
	Cache   *Cache  // may be nil; a machine keeps using the first Cache that it gets
	// Newest is the highest feature level that the replica supports. Zero means the level of this build.
	Newest level.Level
	// Pauser, unless nil, is called each time the run's ops have read another PauseBytes bytes of collection nodes.
	Pauser     Pauser
	PauseBytes int

	// Machine.Apply sets the fields below.

	// Changes are the configurations that the run produced, in order.
	Changes []Reconfiguration
	// Beyond holds the proposals whose entries come after the replica's removal from the group. Apply moves them here
	// from the field Bound. The replica never learns their outcome.
	Beyond []Bound
	Time   uint64 // the shard's time after the run
	// Full tells a caller without a Flusher to commit before the next run.
	Full bool
	// Marked is the Value of the run's Mark command, which describes a split. It is not set if the command was
	// rejected. A Mark is always alone in its run.
	Marked []byte
	// Verify is the value of the run's Verify command. A Verify is always alone in its run.
	Verify []byte
}

// Bound ties the proposals of one entry to its index.
type Bound struct {
	Index     uint64
	Proposals []*Proposal // in the order of the entry's commands
}

// Flusher commits a machine's writes in the middle of a run, when they have grown large. FlushEarly must call
// Machine.Flush, commit the batch, and call Machine.Committed.
type Flusher interface{ FlushEarly(m *Machine) error }

// Bytes is the size of the entries' data.
func (r *Run) Bytes() int {
	bytes := 0
	for i := range r.Entries {
		bytes += len(r.Entries[i].Data)
	}
	return bytes
}

// Boundary reports whether the run consists of a boundary entry, which is an entry after which the engine batch must
// be committed (L5).
func (r *Run) Boundary() bool { return len(r.Entries) == 1 && IsBoundary(&r.Entries[0]) }

// IsBoundary reports whether an entry must be a run of its own (L5).
func IsBoundary(e *raftpb.Entry) bool {
	return e.Type == raftpb.EntryNormal && command.IsBoundary(e.Data)
}

// Reconfigured reports whether the run, once it is applied, changed the members
// or the fence, or ended the shard.
func (r *Run) Reconfigured() bool { return len(r.Changes) > 0 }
