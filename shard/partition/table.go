package partition

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
)

// Piece is one shard's part of the hash space.
type Piece struct {
	Shard ident.ShardID
	Range Range
}

// Table divides the whole hash space among shards, without gaps. It is immutable, and so safe for concurrent use.
type Table struct {
	pieces []Piece // sorted by range
}

// NewTable builds a Table from the shards' hash ranges. It fails unless every hash is in exactly one range.
func NewTable(pieces []Piece) (*Table, error) {
	sorted := slices.Clone(pieces)
	slices.SortFunc(sorted, func(a, b Piece) int {
		return int(int64(a.Range.First) - int64(b.Range.First))
	})
	next := uint64(0)
	for _, p := range sorted {
		if p.Range.Last < p.Range.First {
			return nil, fmt.Errorf("partition: shard %d has the empty range %v", p.Shard, p.Range)
		}
		if uint64(p.Range.First) != next {
			return nil, fmt.Errorf("partition: shard %d begins at %08x, the cover of the others ends before %08x",
				p.Shard, uint32(p.Range.First), next)
		}
		next = uint64(p.Range.Last) + 1
	}
	if next != uint64(Whole.Last)+1 {
		return nil, fmt.Errorf("partition: the cover ends before %08x", next)
	}
	return &Table{pieces: sorted}, nil
}

// Len is the number of shards.
func (t *Table) Len() int { return len(t.pieces) }

// At returns the i-th shard and its range, counting in the order of the ranges.
func (t *Table) At(i int) Piece { return t.pieces[i] }

// Find returns the index of the shard whose range contains h. Pass it to Table.At to get the shard and its range.
func (t *Table) Find(h Hash) int {
	i, _ := slices.BinarySearchFunc(t.pieces, h, func(p Piece, h Hash) int {
		switch {
		case p.Range.Last < h:
			return -1
		case p.Range.First > h:
			return 1
		}
		return 0
	})
	return i
}
