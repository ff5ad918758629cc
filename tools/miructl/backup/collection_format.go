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

// A backup divides a collection into pieces of consecutive elements, and stores each piece as the value of one record
// (C22). All records of a collection have the same key, type, version and expiry. They follow each other directly,
// and may continue in the next file.

// isPiece reports whether a backup record holds elements of a collection, as opposed to a string.
func isPiece(r *kvpb.Record) bool { return r.Type != kvpb.ValueType_VALUE_TYPE_STRING }

func isBitmap(r *kvpb.Record) bool { return r.Type == kvpb.ValueType_VALUE_TYPE_BITMAP }

func recordOfPiece(key []byte, p client.Piece) *kvpb.Record {
	r := &kvpb.Record{Key: key, Value: bulk.AppendPiece(nil, p), Version: p.Version, Type: kvpb.ValueType(p.Type)}
	if !p.Expiry.IsZero() {
		r.ExpiryMs = uint64(p.Expiry.UnixMilli())
	}
	return r
}

// checkPiece verifies that a backup record holds a well-formed piece, and that the piece's type matches the record's.
// A [partReader] calls it for each record of a collection.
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

// pieceOf decodes the collection elements in a backup record. checkPiece must have validated the record.
func pieceOf(r *kvpb.Record) client.Piece {
	p, _ := bulk.ParsePiece(r.Value)
	return p
}

// extentOf says which part of a key's value the record holds. A collection may span several records. A string has
// only one record, which counts as both the first part (Offset 0) and the last.
func extentOf(r *kvpb.Record) collection.Extent {
	if !isPiece(r) {
		return collection.Extent{Last: true}
	}
	return collection.ExtentOf(r.Value)
}

// keysIn returns 1 if r is the first record of its key, and 0 if r continues a collection. Its sum over all records
// is therefore the number of keys.
func keysIn(r *kvpb.Record) int64 {
	if extentOf(r).Offset > 0 {
		return 0
	}
	return 1
}

// orderChecker verifies that the keys of a backup ascend, and that the records of each collection are complete and in
// order.
type orderChecker struct {
	last *kvpb.Record
	// nextOffset is the position in the current collection at which the next record must continue. It is 0 if the
	// next record must begin a new key.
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

// end is called after the last record. It fails with ErrDamaged if the records have stopped in the middle of a
// collection.
func (s *orderChecker) end() error {
	if s.nextOffset > 0 {
		return fmt.Errorf("%w: key %q lacks its piece at element %d", ErrDamaged, s.last.Key, s.nextOffset)
	}
	return nil
}
