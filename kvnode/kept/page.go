package kept

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// pageBytes is the size at which a page is full. The last record can exceed it by up to the size of the largest
	// value.
	pageBytes = 1 << 20
	// recordOverheadBytes is the memory of a record beside its key and value.
	recordOverheadBytes = 128
)

// space is the reading position in one engine space. A page merges the keys of several spaces.
type space struct {
	view engine.View
	rows engine.Iterator
	// lost says that damage has made all remaining keys of this space unreadable.
	lost bool
}

// pageBuilder fills one page.
type pageBuilder struct {
	spaces []space
	page   *pdpb.ReadKeptCopyResponse
	bytes  int
}

// readPage reads the keys of all views in ascending order, starting at a cursor. Nothing writes to a kept copy, so
// its pages are consistent without a snapshot. They include expired keys, which a restore skips. readPage skips
// damaged blocks instead of failing, because this may be the last copy of the data.
func readPage(views []engine.View, from *pdpb.KeptCursor) (*pdpb.ReadKeptCopyResponse, error) {
	b := &pageBuilder{page: &pdpb.ReadKeptCopyResponse{}}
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
			return nil, fmt.Errorf("read key %.80q: %w", key, err)
		}
		if offset == 0 {
			b.pass(key)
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

// skipDamage moves a space's iterator past a damaged block, if it has stopped at one. It records the gap in the
// page, under the last key that was read.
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

// add appends a key to the page, with its string value or with the piece of its collection that starts at the offset.
// It returns the offset of the next piece, or zero if the key is complete.
func (b *pageBuilder) add(s *space, key []byte, offset uint64) (next uint64, err error) {
	head, err := keys.ParseRecord(s.rows.Value())
	if err != nil {
		return 0, err
	}
	b.bytes += recordOverheadBytes + len(key)
	value := head.Value
	if head.Type != collection.String {
		value, err = dumpPiece(s.view, key, &head, offset)
		if errors.Is(err, engine.ErrDamaged) || errors.Is(err, errLoading) {
			b.page.Incomplete = append(b.page.Incomplete, key)
			return 0, nil
		}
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

// pass advances each iterator that is at the given key.
func (b *pageBuilder) pass(key []byte) {
	for _, s := range b.spaces {
		if s.rows.Valid() && bytes.Equal(keys.UserKey(s.rows.Key()), key) {
			s.rows.Next()
		}
	}
}

var errLoading = errors.New("the collection was still being loaded")

// dumpPiece returns the encoded part of a collection that starts at an offset.
func dumpPiece(view engine.View, key []byte, head *keys.Record, offset uint64) ([]byte, error) {
	op := collection.DumpOp(offset)
	result, err := collection.Run(&op, collection.Stored{
		Exists: true, Type: head.Type, Body: head.Value, Nodes: nodes{view, partition.Of(key), head.Collection},
	})
	if err != nil {
		return nil, err
	}
	switch reply := result.Reply.Decode(); {
	case reply.Kind != collection.KindError:
		return reply.Bytes, nil
	case string(reply.Bytes) == collection.LoadingText:
		return nil, errLoading
	default:
		return nil, fmt.Errorf("dump its elements: %s", reply.Bytes)
	}
}

// nodes reads the nodes of one collection.
type nodes struct {
	view       engine.View
	hash       partition.Hash
	collection uint64
}

// Node implements collection.Nodes.
func (n nodes) Node(number uint64) ([]byte, error) {
	key := keys.NodeKey(n.hash, n.collection, number)
	value, ok, err := n.view.Get(key[:])
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("node %d of its collection is missing", number)
	}
	_, data, err := keys.ParseNode(value)
	return data, err
}
