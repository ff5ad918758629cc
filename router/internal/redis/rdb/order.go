package rdb

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
)

// inStoredOrder sorts the elements of a set or hash into the order of the tree that stores a collection, and returns
// them as new pieces. (A piece is a chunk of elements that one op loads.) In Redis's order each piece would rewrite
// nodes all over the tree, and a commit could hold far fewer elements.
//
// A single piece stays as it is, because a small collection lists its elements in the order of their arrival.
func (d *decoding) inStoredOrder(v Value) [][]byte {
	type position struct {
		cursor uint64
		offset int
	}
	const positionBytes = 16
	if v.Type != collection.Set && v.Type != collection.Hash || len(v.Pieces) < 2 || !d.hold(v.size()+positionBytes*int(v.count())) {
		return v.Pieces
	}
	positions, all := make([]position, 0, v.count()), make([]byte, 0, v.size())
	for e := range v.elements() {
		positions = append(positions, position{collection.CursorOf(e[0]), len(all)})
		all = appendLength(all, uint64(len(e)))
		for _, word := range e {
			all = appendString(all, word)
		}
	}
	slices.SortFunc(positions, func(a, b position) int { return cmp.Compare(a.cursor, b.cursor) })

	// Reset the size limit, because writing the sorted elements counts them a second time.
	d.valueBytesLeft = uint64(v.size())
	out := pieceWriter{decoding: d, open: collection.Piece{Type: v.Type}}
	for _, p := range positions {
		r := reader{d, all[p.offset:]}
		words := make([][]byte, r.length())
		for i := range words {
			words[i] = r.string()
		}
		out.add(words...)
	}
	return out.finish()
}
