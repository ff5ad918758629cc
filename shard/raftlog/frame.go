package raftlog

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Kind is the type of a Frame.
type Kind uint8

const (
	// Append adds entries, and overwrites the existing entries from the first new index on. It also replaces the hard
	// state, unless the frame's hard state is empty.
	Append Kind = iota + 1
	// Image replaces the whole log: its start position, hard state and entries. It can record a plain truncation of
	// the log's end, which Append cannot.
	Image
	// Reset drops all entries. The log continues after the installed snapshot.
	Reset
	// Forget means that the replica was deleted from this store, so its log is no longer needed.
	Forget
)

// Position is the index and term of an entry.
type Position struct{ Index, Term uint64 }

// Frame is one change to a replica's log. The store must write a frame to its segments before it sends any message
// that depends on the frame.
type Frame struct {
	Kind       Kind
	Shard      ident.ShardID
	Generation uint32
	Peer       ident.PeerID

	// Base is the position just before the log's first entry. It is set only if this Frame replaces the whole log,
	// which the kinds Image and Reset do.
	Base      Position
	HardState raftmsg.HardState // empty if the hard state is unchanged
	Entries   []*raftpb.Entry   // contiguous; never modified again
}

// Bytes estimates the persisted size of the frame.
func (f *Frame) Bytes() int {
	n := 64
	for i := range f.Entries {
		n += size(f.Entries[i])
	}
	return n
}

// Persisted is a replica's Raft log as it was read back from the store's log files.
type Persisted struct {
	Shard      ident.ShardID
	Generation uint32
	Peer       ident.PeerID

	Base      Position
	HardState raftmsg.HardState
	Entries   []*raftpb.Entry // contiguous, the first at Base.Index+1
}

// Last returns the position of the last entry, or k.Base if there are no entries.
func (k *Persisted) Last() Position {
	if n := len(k.Entries); n > 0 {
		return Position{k.Entries[n-1].GetIndex(), k.Entries[n-1].GetTerm()}
	}
	return k.Base
}
