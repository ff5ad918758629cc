package backup

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
)

// A collection is one record for each of its pieces (C22). They follow each other, also from one part
// to the next, and have the same key, type, version and expiry. The value is the encoded piece.

func isPiece(r *kvpb.Record) bool { return r.Type != kvpb.ValueType_VALUE_TYPE_STRING }

func recordOfPiece(key []byte, p client.Piece) *kvpb.Record {
	r := &kvpb.Record{Key: key, Value: bulk.AppendPiece(nil, p), Version: p.Version, Type: kvpb.ValueType(p.Type)}
	if !p.Expiry.IsZero() {
		r.ExpiryMs = uint64(p.Expiry.UnixMilli())
	}
	return r
}

// checkPiece is the check of a record that Reader makes.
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

// extentOf takes a string for a first and last piece.
func extentOf(r *kvpb.Record) collection.Extent {
	if !isPiece(r) {
		return collection.Extent{Last: true}
	}
	return collection.ExtentOf(r.Value)
}

// keysIn is 1 for the record with which a key begins, and otherwise 0.
func keysIn(r *kvpb.Record) int64 {
	if extentOf(r).Offset > 0 {
		return 0
	}
	return 1
}

// sequence checks the order of the records of a whole backup.
type orderChecker struct {
	last *kvpb.Record
	// awaited is the offset of the next piece, or 0 if a new key must follow.
	nextOffset uint64
}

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

// end fails inside a collection.
func (s *orderChecker) end() error {
	if s.nextOffset > 0 {
		return fmt.Errorf("%w: key %q lacks its piece at element %d", ErrDamaged, s.last.Key, s.nextOffset)
	}
	return nil
}
