package raftlog

import "go.etcd.io/raft/v3/raftpb"

// Slice is a stretch of a log. Its entries must not be modified.
type Slice struct {
	// After is the position of the log entry that precedes Entries[0].
	After   Position
	Entries []*raftpb.Entry
}

// All returns the entries that the log holds. Later changes of the log do not affect the result.
func (l *Log) All() Slice { return Slice{After: l.base, Entries: l.entries} }

// Last returns the position of the last entry, or s.After if there are no entries.
func (s Slice) Last() Position {
	if n := len(s.Entries); n > 0 {
		return Position{s.Entries[n-1].GetIndex(), s.Entries[n-1].GetTerm()}
	}
	return s.After
}

// UpTo returns the entries up to and including the given index.
func (s Slice) UpTo(index uint64) Slice {
	n := min(max(index, s.After.Index), s.Last().Index) - s.After.Index
	return Slice{After: s.After, Entries: s.Entries[:n:n]}
}

// From returns the entries after the given index.
func (s Slice) From(index uint64) Slice {
	before := s.UpTo(index)
	return Slice{After: before.Last(), Entries: s.Entries[len(before.Entries):]}
}

// Limit returns the longest prefix of s that fits in the given number of bytes, but at least one entry.
func (s Slice) Limit(bytes int) Slice {
	for i := range s.Entries {
		bytes -= size(s.Entries[i])
		if bytes < 0 && i > 0 {
			return s.UpTo(s.Entries[i-1].GetIndex())
		}
	}
	return s
}

// Bytes is the memory that the entries take.
func (s Slice) Bytes() int {
	total := 0
	for i := range s.Entries {
		total += size(s.Entries[i])
	}
	return total
}
