// Package raftlog keeps one replica's Raft log and hard state in memory, and implements raft.Storage.
//
// Appending entries or installing a snapshot returns a Frame, which describes that change. The store writes the
// frames to its segments, so that the log survives a restart of the process.
//
// A Log belongs to the replica's worker. The entry slices that it returns are never modified, so other goroutines may
// read them.
package raftlog

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Log is a replica's log. Invariant: base.Index <= applied.Index, because unapplied entries
// are never compacted (R28).
type Log struct {
	shard      ident.ShardID
	generation uint32
	peer       ident.PeerID

	base    Position        // the entry before entries[0]
	entries []*raftpb.Entry // entries[i].Index == base.Index+1+i
	bytes   int             // the size of the entries
	dead    int             // the size of dropped entries that the backing array still holds
	hard    raftmsg.HardState

	applied Position
	conf    raftmsg.ConfState // the configuration at the applied position
}

// New returns an empty log that starts at the applied position, with the given membership. The initial Raft term is
// the higher of applied.Term and the argument "floor".
func New(shard ident.ShardID, generation uint32, peer ident.PeerID, applied Position, conf raftmsg.ConfState, floor uint64) *Log {
	return &Log{
		shard: shard, generation: generation, peer: peer,
		base:    applied,
		applied: applied,
		conf:    cloneConf(conf),
		// Initialize the hard state from the applied position. If it were left empty, its term would be lower than
		// that of applied entries. Its commit index would also be below the start of the log, which makes etcd-raft
		// panic (P-4).
		hard: raftmsg.HardState{Term: max(applied.Term, floor), Commit: applied.Index},
	}
}

// Restore rebuilds the log of a replica that restarts with the same replica ID (R30). It fails if the persisted log
// and the applied state are inconsistent.
func Restore(persisted Persisted, applied Position, conf raftmsg.ConfState, floor uint64) (*Log, error) {
	l := New(persisted.Shard, persisted.Generation, persisted.Peer, applied, conf, floor)
	if applied.Index+1 <= persisted.Base.Index {
		return nil, fmt.Errorf("the log starts after %d, the state ends at %d", persisted.Base.Index, applied.Index)
	}
	// Clip the slice, so that a later append does not write into the caller's array.
	l.base, l.entries = persisted.Base, slices.Clip(persisted.Entries)
	if applied.Index > persisted.Last().Index {
		// Drop the persisted entries. They are obsolete, because the applied state is ahead of them all.
		l.base, l.entries = applied, nil
	} else if t := l.termOf(applied.Index); t != applied.Term {
		// Drop the persisted entries, because they conflict with the applied state. A later leader must have replaced
		// them.
		l.base, l.entries = applied, nil
	}
	for i := range l.entries {
		l.bytes += size(l.entries[i])
	}
	vote := persisted.HardState.Vote
	if l.hard.Term > persisted.HardState.Term {
		vote = 0
	}
	l.hard = raftmsg.HardState{
		Term:   max(l.hard.Term, persisted.HardState.Term),
		Vote:   vote,
		Commit: max(persisted.HardState.Commit, applied.Index),
	}
	if l.hard.Commit > l.Last().Index {
		return nil, fmt.Errorf("the log ends at %d, before its commit index %d", l.Last().Index, l.hard.Commit)
	}
	return l, nil
}

// InitialState returns the hard state and the membership with which Raft starts. It implements raft.Storage.
func (l *Log) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return l.hard.Raft(), l.conf.Raft(), nil
}

// Entries implements raft.Storage. It returns as many entries from [lo, hi) as fit in maxSize bytes, but at least
// one.
func (l *Log) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= l.base.Index {
		return nil, raft.ErrCompacted
	}
	invariant.True(hi <= l.Last().Index+1, "raftlog: entries up to %d requested of a log that ends at %d", hi, l.Last().Index)
	from, to := lo-l.base.Index-1, hi-l.base.Index-1
	total := uint64(0)
	for i := from; i < to; i++ {
		total += uint64(raftmsg.EntrySize(l.entries[i]))
		if total > maxSize && i > from {
			to = i
		}
	}
	return l.entries[from:to:to], nil
}

// Term returns the term of the entry at index i. It implements raft.Storage.
func (l *Log) Term(i uint64) (uint64, error) {
	switch {
	case i < l.base.Index:
		return 0, raft.ErrCompacted
	case i > l.Last().Index:
		return 0, raft.ErrUnavailable
	}
	return l.termOf(i), nil
}

// LastIndex returns the index at which the log ends. It implements raft.Storage.
func (l *Log) LastIndex() (uint64, error) { return l.Last().Index, nil }

// FirstIndex returns the first index that has not been compacted. It implements raft.Storage.
func (l *Log) FirstIndex() (uint64, error) { return l.base.Index + 1, nil }

// Snapshot implements raft.Storage. It returns only metadata, because the data is sent outside Raft (R25).
//
// The metadata always describes the latest applied state. An older membership might not list a new follower, and that
// follower would then ignore the snapshot (P-10).
func (l *Log) Snapshot() (*raftpb.Snapshot, error) {
	if l.applied.Index == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	s := raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{Index: l.applied.Index, Term: l.applied.Term, ConfState: l.conf}}
	return s.Raft(), nil
}

// Install empties the log, so that it continues after a snapshot at position p with the given membership. It also
// replaces the hard state, unless the given one is empty. It returns the record of this change that the store must
// persist.
func (l *Log) Install(p Position, conf raftmsg.ConfState, hard raftmsg.HardState) Frame {
	invariant.True(p.Index > l.applied.Index, "raftlog: %v installs %d over the applied %d", l.peer, p.Index, l.applied.Index)
	if !hard.IsEmpty() {
		l.hard = hard
	}
	invariant.True(l.hard.Term >= p.Term && l.hard.Commit >= p.Index,
		"raftlog: %v installs %v under the hard state %v", l.peer, p, l.hard)
	l.base = p
	l.entries = nil
	l.bytes = 0
	l.dead = 0
	l.applied, l.conf = p, cloneConf(conf)
	return Frame{
		Kind: Reset, Shard: l.shard, Generation: l.generation, Peer: l.peer,
		Base: p, HardState: l.hard,
	}
}

// Append adds the hard state and entries of one raft.Ready to the log. It returns the record of this change that the
// store must persist. The caller must not modify the entries afterwards.
func (l *Log) Append(hard raftmsg.HardState, entries []*raftpb.Entry) Frame {
	if !hard.IsEmpty() {
		l.hard = hard
	}
	if len(entries) > 0 {
		l.splice(entries)
	}
	return Frame{
		Kind: Append, Shard: l.shard, Generation: l.generation, Peer: l.peer,
		HardState: hard, Entries: entries,
	}
}

// splice appends entries, overwriting a conflicting tail.
func (l *Log) splice(entries []*raftpb.Entry) {
	first := entries[0].GetIndex()
	invariant.True(first > l.base.Index && first <= l.Last().Index+1,
		"raftlog: %v appends %d to a log (%d, %d]", l.peer, first, l.base.Index, l.Last().Index)
	keep := first - l.base.Index - 1
	for i := keep; i < uint64(len(l.entries)); i++ {
		l.bytes -= size(l.entries[i])
	}
	if keep < uint64(len(l.entries)) {
		// Other goroutines may still read the overwritten entries. Cap the slice, so that append allocates a new
		// array.
		l.entries = l.entries[:keep:keep]
	}
	l.entries = append(l.entries, entries...)
	for i := range entries {
		l.bytes += size(entries[i])
	}
}

// Applied records the state machine's applied position and configuration. A nil configuration means no change. The
// applied index must not fall.
func (l *Log) Applied(p Position, conf *raftmsg.ConfState) {
	invariant.True(p.Index >= l.applied.Index, "raftlog: %v applied %d after %d", l.peer, p.Index, l.applied.Index)
	l.applied = p
	if conf != nil {
		l.conf = cloneConf(*conf)
	}
}

// Compact drops the entries up to and including the given index. It never drops an entry that is not applied yet.
func (l *Log) Compact(index uint64) {
	index = min(index, l.applied.Index, l.Last().Index)
	if index <= l.base.Index {
		return
	}
	base := Position{index, l.termOf(index)}
	n := index - l.base.Index
	for i := range l.entries[:n] {
		s := size(l.entries[i])
		l.bytes -= s
		l.dead += s
	}
	l.base, l.entries = base, l.entries[n:]
	// The array still refers to the dropped entries, so the garbage collector cannot free them. Once they make up
	// more than a fifth of the log's memory, copy the live entries to a new array.
	if l.dead > max(l.bytes/4, 64<<10) {
		l.entries = append([]*raftpb.Entry(nil), l.entries...)
		l.dead = 0
	}
}

// CompactTo drops the oldest entries until the log fits into "keep" bytes. It drops no entry whose index is above
// "floor".
func (l *Log) CompactTo(keep int, floor uint64) {
	index, left := l.base.Index, l.bytes
	for i := range l.entries {
		if left <= keep || l.entries[i].GetIndex() > floor {
			break
		}
		index = l.entries[i].GetIndex()
		left -= size(l.entries[i])
	}
	l.Compact(index)
}

// CutOwn truncates the log of a leader that was removed from its group. That replica could otherwise have the longest
// log, and refuse to vote for any successor. CutOwn drops the entries after the given index, and reports whether it
// dropped any. To persist the change, the caller must write the result of Log.Image.
//
// CutOwn acts only if the log looks like a leader's: the replica voted for itself in the current term, and its last
// entry has that term.
func (l *Log) CutOwn(index uint64) bool {
	if l.hard.Vote != uint64(l.peer) || l.Last().Term != l.hard.Term || index >= l.Last().Index {
		return false
	}
	invariant.True(index >= l.applied.Index, "raftlog: %v is cut at %d, and has applied %d", l.peer, index, l.applied.Index)
	keep := index - l.base.Index
	for i := keep; i < uint64(len(l.entries)); i++ {
		l.bytes -= size(l.entries[i])
	}
	l.entries = l.entries[:keep:keep]
	l.hard.Commit = min(l.hard.Commit, index)
	return true
}

// Image returns the whole log as a Frame for the store to persist.
func (l *Log) Image() Frame {
	return Frame{
		Kind: Image, Shard: l.shard, Generation: l.generation, Peer: l.peer,
		Base: l.base, HardState: l.hard, Entries: l.entries[:len(l.entries):len(l.entries)],
	}
}

// Tail returns the hard state and the entries after the given applied position, which must not be below l.Base.
func (l *Log) Tail(applied Position) (raftmsg.HardState, []*raftpb.Entry) {
	invariant.True(applied.Index >= l.base.Index && applied.Index <= l.Last().Index,
		"raftlog: %v has (%d, %d], and its state stands at %d", l.peer, l.base.Index, l.Last().Index, applied.Index)
	hard := l.hard
	hard.Commit = max(hard.Commit, applied.Index)
	return hard, l.entries[applied.Index-l.base.Index:]
}

// Bytes is the memory that the kept entries take.
func (l *Log) Bytes() int { return l.bytes }

// Base is the position before the first kept entry.
func (l *Log) Base() Position { return l.base }

// HardState returns the hard state that was appended last.
func (l *Log) HardState() raftmsg.HardState { return l.hard }

// Last returns the position of the last entry, or l.Base() if the log has no entries.
func (l *Log) Last() Position {
	if n := len(l.entries); n > 0 {
		return Position{l.entries[n-1].GetIndex(), l.entries[n-1].GetTerm()}
	}
	return l.base
}

func (l *Log) termOf(i uint64) uint64 {
	if i == l.base.Index {
		return l.base.Term
	}
	return l.entries[i-l.base.Index-1].GetTerm()
}

// size is what an entry takes in memory: its data and its header.
func size(e *raftpb.Entry) int { return len(e.Data) + raftmsg.EntryOverhead }

func cloneConf(c raftmsg.ConfState) raftmsg.ConfState {
	c.Voters = append([]uint64(nil), c.Voters...)
	c.Learners = append([]uint64(nil), c.Learners...)
	c.VotersOutgoing = append([]uint64(nil), c.VotersOutgoing...)
	c.LearnersNext = append([]uint64(nil), c.LearnersNext...)
	return c
}
