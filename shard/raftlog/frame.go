package raftlog

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// Kind says how a frame changes a replica's persisted log.
type Kind uint8

const (
	// Append adds entries, overwriting any from the first entry's index on, and replaces the hard
	// state if it is not empty.
	Append Kind = iota + 1
	// Image replaces the whole log: position, hard state and entries. Only this kind may lower the
	// last index without a conflict.
	Image
	// Reset drops all entries. The log continues after the installed snapshot.
	Reset
	// Forget says that the replica is gone from this store.
	Forget
)

// Position is the index and term of an entry.
type Position struct{ Index, Term uint64 }

// Frame is one change to a replica's log. It must be in the store's segments before a message
// that depends on it is sent.
type Frame struct {
	Kind       Kind
	Shard      ident.ShardID
	Generation uint32
	Peer       ident.PeerID

	// Base is the position before the first entry; Image and Reset only.
	Base      Position
	HardState raftpb.HardState // empty: unchanged
	Entries   []raftpb.Entry   // contiguous; never modified again
}

// Bytes estimates the persisted size of the frame.
func (f *Frame) Bytes() int {
	n := 64
	for i := range f.Entries {
		n += size(&f.Entries[i])
	}
	return n
}

// Persisted is a replica's persisted log: the result of replaying its frames.
type Persisted struct {
	Shard      ident.ShardID
	Generation uint32
	Peer       ident.PeerID

	Base      Position
	HardState raftpb.HardState
	Entries   []raftpb.Entry // contiguous, the first at Base.Index+1
}

// Last is the position of the last entry kept, or the base.
func (k *Persisted) Last() Position {
	if n := len(k.Entries); n > 0 {
		return Position{k.Entries[n-1].Index, k.Entries[n-1].Term}
	}
	return k.Base
}
