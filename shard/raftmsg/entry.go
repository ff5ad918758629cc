package raftmsg

import "go.etcd.io/raft/v3/raftpb"

// Entry describes a log entry that is to be created.
type Entry struct {
	Term, Index uint64
	Type        raftpb.EntryType
	Data        []byte
}

// Raft creates the entry, with one allocation.
func (e Entry) Raft() *raftpb.Entry { return new(cell).fill(e) }

// Entries describes several log entries that are to be created.
type Entries []Entry

// Raft creates the entries in one [Block].
func (list Entries) Raft() []*raftpb.Entry {
	b := NewBlock(len(list))
	for _, e := range list {
		b.Add(e)
	}
	return b.Entries()
}

// Block creates a known number of entries in one allocation. Their memory, and that of their data, is freed only once
// all of them are unreachable. So a block should hold no more than one message or record.
type Block struct {
	cells   []cell
	entries []*raftpb.Entry
}

// NewBlock returns a block with room for n entries.
func NewBlock(n int) Block {
	if n == 0 {
		return Block{}
	}
	return Block{cells: make([]cell, n), entries: make([]*raftpb.Entry, 0, n)}
}

// Add creates the next entry. The block must have room for it.
func (b *Block) Add(e Entry) { b.entries = append(b.entries, b.cells[len(b.entries)].fill(e)) }

// Entries returns the entries that were added.
func (b *Block) Entries() []*raftpb.Entry { return b.entries }

// cell holds an entry together with the numbers to which it points.
type cell struct {
	entry       raftpb.Entry
	term, index uint64
	kind        raftpb.EntryType
}

// EntryOverhead is the memory in bytes that an entry of a log takes, apart from its data: a cell and the
// pointer to it.
const EntryOverhead = 120

func (c *cell) fill(e Entry) *raftpb.Entry {
	c.term, c.index, c.kind = e.Term, e.Index, e.Type
	c.entry.Term, c.entry.Index, c.entry.Type, c.entry.Data = &c.term, &c.index, &c.kind, e.Data
	return &c.entry
}
