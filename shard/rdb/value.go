package rdb

import (
	"iter"
	"strconv"

	"github.com/miruvor/miruvor/shard/collection"
)

// Value is what a key holds.
type Value struct {
	Type collection.Type
	// String holds the key's value if Type is collection.String.
	String []byte
	// Pieces holds the elements of a collection in chunks. Each chunk is a valid encoded collection.Piece.
	Pieces [][]byte
}

// Charge reserves memory. Decode and Encode call it before they allocate the given number of bytes. If it returns an
// error, they stop and return that error.
type Charge func(bytes int) error

// FirstFieldExpiry returns the earliest expiry of a hash's fields in ms since 1970, or zero if there is none.
func (v Value) FirstFieldExpiry() (first uint64) {
	if v.Type != collection.Hash {
		return 0
	}
	for e := range v.elements() {
		if at := e.FieldExpiry(); at != 0 && (first == 0 || at < first) {
			first = at
		}
	}
	return first
}

func (v Value) elements() iter.Seq[collection.Element] {
	return func(yield func(collection.Element) bool) {
		for _, encoded := range v.Pieces {
			piece, _ := collection.ParsePiece(encoded) // cannot fail: v.Pieces is always validly encoded
			for _, e := range piece.Elements {
				if !yield(e) {
					return
				}
			}
		}
	}
}

func (v Value) count() uint64 { return collection.ExtentOf(v.Pieces[len(v.Pieces)-1]).End }

func (v Value) size() int { return len(v.String) + sizeOf(v.Pieces) }

// sizeOf returns the total size of the strings that make up an element, such as a hash field and its value. It adds
// one byte per string, so that empty strings count too.
func sizeOf(words [][]byte) int {
	size := len(words)
	for _, word := range words {
		size += len(word)
	}
	return size
}

// pieceWriter groups the elements of a collection into pieces. To save memory, it encodes each piece as soon as the
// piece is full. Small elements take far less memory in encoded form.
type pieceWriter struct {
	*decoding
	pieces    [][]byte
	open      collection.Piece
	openWords int
	openBytes int
	// chargedWords is the number of words for which memory is reserved. A word needs that memory only until it is
	// encoded, so later words reuse the reservation.
	chargedWords int
}

func (w *pieceWriter) add(words ...[]byte) {
	size := 1 + sizeOf(words)
	if !w.spend(&w.valueBytesLeft, uint64(size)) {
		return
	}
	if !w.open.Add(words) {
		w.closePiece()
		w.open.Add(words)
	}
	w.openWords += len(words)
	w.openBytes += size
	w.reserveWords(0)
}

// reserveWords makes sure that memory is reserved for the given number of additional words. A word needs this memory
// only until w encodes it, so later words can reuse the reservation.
func (w *pieceWriter) reserveWords(more int) {
	if missing := w.openWords + more - w.chargedWords; missing > 0 {
		missing += w.chargedWords / 4 // Reserve extra, so that not every element needs a new reservation.
		w.hold(missing * wordBytes)
		w.chargedWords += missing
	}
}

func (w *pieceWriter) closePiece() {
	if w.hold(w.openBytes) {
		w.pieces = append(w.pieces, collection.AppendPiece(nil, &w.open))
	}
	w.open = collection.Piece{Type: w.open.Type, Offset: w.open.Offset + uint64(len(w.open.Elements))}
	w.openWords, w.openBytes = 0, 0
}

// finish encodes the last piece, and returns all pieces. It rejects an empty collection as malformed, because restoring
// an empty collection would delete the key.
func (w *pieceWriter) finish() [][]byte {
	w.require(len(w.open.Elements) > 0)
	w.open.Last = true
	w.closePiece()
	return w.pieces
}

func decimal(n int64) []byte { return strconv.AppendInt(nil, n, 10) }
