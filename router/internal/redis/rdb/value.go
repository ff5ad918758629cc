package rdb

import (
	"iter"
	"strconv"

	"github.com/miruvor/miruvor/shard/collection"
)

// Value is what a key holds.
type Value struct {
	Type collection.Type
	// String is the value of a string.
	String []byte
	// Pieces holds the elements of a collection in chunks. Each chunk is a valid encoded collection.Piece.
	Pieces [][]byte
}

// Charge is called before a conversion uses further memory. If it returns an error, the conversion stops and returns
// that error.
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
			piece, _ := collection.ParsePiece(encoded) // cannot fail: a Value holds only valid pieces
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

// sizeOf returns the size of an element. It adds one byte for each word, so that empty words count too.
func sizeOf(words [][]byte) int {
	size := len(words)
	for _, word := range words {
		size += len(word)
	}
	return size
}

// pieceWriter groups the elements of a collection into pieces. It encodes each piece as soon as it is full, because
// small elements take many times more memory unencoded.
type pieceWriter struct {
	*decoding
	pieces    [][]byte
	open      collection.Piece
	openWords int
	openBytes int
	// chargedWords is the number of unencoded strings for which memory has been charged. Only one piece is unencoded
	// at a time, so the next piece reuses the charge.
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

// reserveWords charges memory for the strings of the unfinished piece, plus the given number of further strings.
func (w *pieceWriter) reserveWords(more int) {
	if missing := w.openWords + more - w.chargedWords; missing > 0 {
		missing += w.chargedWords / 4 // Charge ahead, so that not every element needs a charge.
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

// finish closes the last piece, and returns all pieces. It refuses a collection without elements, which would
// delete its key.
func (w *pieceWriter) finish() [][]byte {
	w.require(len(w.open.Elements) > 0)
	w.open.Last = true
	w.closePiece()
	return w.pieces
}

func decimal(n int64) []byte { return strconv.AppendInt(nil, n, 10) }
