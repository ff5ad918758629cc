package backup

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// A backup stores a collection as one record per piece (C22). These records are consecutive, although they may span
// parts, and have the same key, type, version and expiry. The value of each is the encoded piece.

// isPiece reports whether a record is a piece of a collection rather than a string.
func isPiece(r *kvpb.Record) bool { return r.Type != kvpb.ValueType_VALUE_TYPE_STRING }

func recordOfPiece(key []byte, p client.Piece) *kvpb.Record {
	r := &kvpb.Record{Key: key, Value: bulk.AppendPiece(nil, p), Version: p.Version, Type: kvpb.ValueType(p.Type)}
	if !p.Expiry.IsZero() {
		r.ExpiryMs = uint64(p.Expiry.UnixMilli())
	}
	return r
}

// checkPiece verifies that a record's value is a valid piece of the record's type. Reader calls it for each piece.
func checkPiece(r *kvpb.Record) error {
	p, err := collection.ParsePiece(r.Value)
	if err == nil && kvpb.ValueType(p.Type) != r.Type {
		err = errors.New("its record has another type")
	}
	if err != nil {
		return fmt.Errorf("a piece of key %q: %w", r.Key, err)
	}
	return nil
}

// pieceOf decodes a record that has passed checkPiece.
func pieceOf(r *kvpb.Record) client.Piece {
	p, _ := bulk.ParsePiece(r.Value)
	return p
}

// extentOf returns which elements of its collection a record holds. A string counts as a piece that is both first and
// last.
func extentOf(r *kvpb.Record) collection.Extent {
	if !isPiece(r) {
		return collection.Extent{Last: true}
	}
	return collection.ExtentOf(r.Value)
}

// keysIn returns 1 for a string or the first piece of a collection, and 0 for a later piece. Summing it over records
// therefore gives the number of keys.
func keysIn(r *kvpb.Record) int64 {
	if extentOf(r).Offset > 0 {
		return 0
	}
	return 1
}

// orderChecker verifies that the keys of a backup ascend, and that each collection has all its pieces in order.
type orderChecker struct {
	last *kvpb.Record
	// nextOffset is the offset that the next piece must have, or 0 if a new key must follow.
	nextOffset uint64
}

// accept fails with ErrDamaged if the record cannot follow the previous one.
func (s *orderChecker) accept(r *kvpb.Record) error {
	p, last := extentOf(r), s.last
	switch {
	case s.nextOffset > 0 && (!bytes.Equal(r.Key, last.Key) || r.Type != last.Type || r.Version != last.Version || p.Offset != s.nextOffset):
		return s.end()
	case s.nextOffset == 0 && bytes.Compare(r.Key, last.GetKey()) <= 0:
		return fmt.Errorf("%w: key %q does not sort after %q", ErrDamaged, r.Key, last.GetKey())
	case s.nextOffset == 0 && p.Offset > 0:
		return fmt.Errorf("%w: key %q lacks its first piece", ErrDamaged, r.Key)
	}
	s.last, s.nextOffset = r, p.End
	if p.Last {
		s.nextOffset = 0
	}
	return nil
}

// end fails with ErrDamaged if the last accepted collection lacks pieces.
func (s *orderChecker) end() error {
	if s.nextOffset > 0 {
		return fmt.Errorf("%w: key %q lacks its piece at element %d", ErrDamaged, s.last.Key, s.nextOffset)
	}
	return nil
}
