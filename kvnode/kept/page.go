package kept

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

const (
	// An administrator reads a kept copy in pages. pageBytes is the target size of one page. The last record may take a
	// page over this size.
	pageBytes = 1 << 20
	// recordOverheadBytes is the memory that one record of a response takes in addition to its key and value.
	recordOverheadBytes = 128
)

// space iterates over one engine space while an administrator reads a kept copy. If the copy has several spaces, their
// keys are merged.
type space struct {
	view engine.View
	rows engine.Iterator
	// lost says that all remaining keys of this space are in corrupt blocks, and cannot be read.
	lost bool
}

// pageBuilder collects one page of keys and values for an administrator who reads a kept copy.
type pageBuilder struct {
	spaces []space
	page   *pdpb.ReadKeptCopyResponse
	bytes  int
}

// Pages reads all keys of the views, one page at a time. It ends after an error.
func Pages(views []engine.View) iter.Seq2[*pdpb.ReadKeptCopyResponse, error] {
	return func(yield func(*pdpb.ReadKeptCopyResponse, error) bool) {
		for from := new(pdpb.KeptCursor); from != nil; {
			page, err := readPage(views, from)
			if !yield(page, err) {
				return
			}
			from = page.GetNext()
		}
	}
}

// readPage reads one page of a kept copy. It starts at the cursor, and merges the keys of all views in ascending order.
// A kept copy never changes, so successive pages are consistent without a snapshot.
//
// Expired keys are included. They are filtered out later, when the data is restored. Corrupt blocks and records
// that cannot be decoded are named and skipped, because this may be the last copy of the data.
func readPage(views []engine.View, from *pdpb.KeptCursor) (*pdpb.ReadKeptCopyResponse, error) {
	b := &pageBuilder{page: &pdpb.ReadKeptCopyResponse{Hidden: map[string]uint64{}}}
	defer b.close()
	for _, view := range views {
		rows, err := seek(view, from.GetKey())
		if err != nil {
			return nil, err
		}
		b.spaces = append(b.spaces, space{view: view, rows: rows})
	}
	for key, offset := from.GetKey(), from.GetOffset(); ; {
		s, err := b.lowest(key)
		if err != nil {
			return nil, fmt.Errorf("read behind key %.80q: %w", key, err)
		}
		if s == nil {
			return b.page, nil
		}
		key = bytes.Clone(keys.UserKey(s.rows.Key()))
		if b.bytes >= pageBytes {
			b.page.Next = &pdpb.KeptCursor{Key: key, Offset: offset}
			return b.page, nil
		}
		if offset, err = b.add(s, key, offset); err != nil {
			b.page.Incomplete = append(b.page.Incomplete, key)
		}
		if offset == 0 {
			b.pass(s)
		}
	}
}

func (b *pageBuilder) close() {
	for _, s := range b.spaces {
		s.rows.Close()
	}
}

// lowest returns the space whose iterator is at the lowest key, or nil at the end. In a tie the first space wins.
func (b *pageBuilder) lowest(reached []byte) (lowest *space, err error) {
	for i := range b.spaces {
		s := &b.spaces[i]
		if !s.rows.Valid() && !s.lost {
			if err := b.skipDamage(s, reached); err != nil {
				return nil, err
			}
		}
		if s.rows.Valid() && (lowest == nil || bytes.Compare(s.rows.Key(), lowest.rows.Key()) < 0) {
			lowest = s
		}
	}
	return lowest, nil
}

// skipDamage lets the iterator s.rows continue after a corrupt block, if such a block has stopped it. "reached" is
// the last key before the block. This key is added to the response's Incomplete list, to show where data is missing.
func (b *pageBuilder) skipDamage(s *space, reached []byte) error {
	if err := s.rows.Err(); !errors.Is(err, engine.ErrDamaged) {
		return err
	}
	b.page.Incomplete = append(b.page.Incomplete, reached)
	next := behindDamage(s.view, reached)
	if next == nil {
		s.lost = true
		return nil
	}
	rows, err := seek(s.view, next)
	if err != nil {
		return err
	}
	s.rows.Close()
	s.rows = rows
	return rows.Err()
}

// add appends a key and its value to the response. A collection is added in pieces: each call adds the piece that
// starts at the given offset. The result is the offset of the next piece, or zero if no more can follow.
func (b *pageBuilder) add(s *space, key []byte, offset uint64) (next uint64, err error) {
	b.bytes += recordOverheadBytes + len(key)
	head, err := keys.ParseRecord(s.rows.Value())
	if err != nil {
		return 0, err
	}
	nodes := keys.StoredNodes{Get: s.view.Get, Key: key, ID: head.Collection}
	if head, err = head.Assemble(nodes); err != nil {
		return 0, err
	}
	value := head.Value
	if head.Type != collection.String {
		value, err = dumpPiece(nodes, &head, offset)
		if err != nil {
			return 0, err
		}
		if extent := collection.ExtentOf(value); !extent.Last {
			next = extent.End
		}
	}
	b.bytes += len(value)
	b.page.Records = append(b.page.Records, &pdpb.KeptRecord{
		Key: key, Value: bytes.Clone(value), Version: head.Version, ExpiryMs: head.Expiry, Type: uint32(head.Type),
	})
	return next, nil
}

// pass moves all spaces past the key that was taken from one of them, and counts the values that this hides.
func (b *pageBuilder) pass(taken *space) {
	for i := range b.spaces {
		s := &b.spaces[i]
		if s == taken || !s.rows.Valid() || !bytes.Equal(s.rows.Key(), taken.rows.Key()) {
			continue
		}
		if nested, ok := s.view.(Nested); ok && !sameString(s.rows.Value(), taken.rows.Value()) {
			b.page.Hidden[nested.Name]++
		}
		s.rows.Next()
	}
	taken.rows.Next()
}

// sameString reports whether two records are the same string. Equal heads can differ in their nodes.
func sameString(a, b []byte) bool {
	head, err := keys.ParseRecord(a)
	return err == nil && head.Type == collection.String && bytes.Equal(a, b)
}

// dumpPiece serializes one piece of a collection. The offset says where the piece starts.
func dumpPiece(nodes collection.Nodes, head *keys.Record, offset uint64) ([]byte, error) {
	op := collection.DumpOp(offset)
	result, err := collection.Run(&op, collection.Stored{Exists: true, Type: head.Type, Body: head.Value, Nodes: nodes})
	if err != nil {
		return nil, err
	}
	reply := result.Reply.Decode()
	if reply.Kind == collection.KindError {
		return nil, fmt.Errorf("dump its elements: %s", reply.Bytes)
	}
	return reply.Bytes, nil
}
