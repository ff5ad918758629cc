package rdb

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
)

// inStoredOrder sorts the elements of a set or hash into the order in which Miruvor stores them. It returns them as new
// pieces.
//
// Miruvor stores a collection as a tree, and inserts each piece with one op. An unsorted piece would rewrite nodes
// all over the tree, so far fewer elements would fit into a commit. A value with only one piece is not sorted,
// because a small collection keeps its elements in insertion order.
func (d *decoding) inStoredOrder(v Value) [][]byte {
	type position struct {
		cursor uint64
		offset int
	}
	const positionBytes = 16
	if (v.Type != collection.Set && v.Type != collection.Hash) || len(v.Pieces) < 2 || !d.hold(v.size()+positionBytes*int(v.count())) {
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

	// Reset d.valueBytesLeft, which enforces the size limit of the decoded value. Otherwise each element would count
	// twice: once when it was decoded, and again in out.add below.
	d.valueBytesLeft = uint64(v.size())
	out := pieceWriter{decoding: d, open: collection.Piece{Type: v.Type}}
	for _, p := range positions {
		r := d.readerOf(all[p.offset:])
		words := make([][]byte, r.length())
		for i := range words {
			words[i] = r.string()
		}
		out.add(words...)
	}
	return out.finish()
}
