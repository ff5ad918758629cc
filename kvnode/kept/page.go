package kept

import (
	"bytes"
	"fmt"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

const (
	// pageBytes ends a page. Its last record can add the size of the largest value.
	pageBytes = 1 << 20
	// recordOverheadBytes is the memory of a record beside its key and value.
	recordOverheadBytes = 128
)

// space is one of the spaces that a page merges.
type space struct {
	view engine.View
	rows engine.Iterator
}

// pageBuilder fills one page.
type pageBuilder struct {
	spaces []space
	page   *pdpb.ReadKeptCopyResponse
	bytes  int
}

// readPage reads the keys of all views in ascending order, from a cursor on. Nothing writes to a kept copy,
// so its pages fit together without a snapshot. They include expired keys, which a restore skips.
func readPage(views []engine.View, from *pdpb.KeptCursor) (*pdpb.ReadKeptCopyResponse, error) {
	b := &pageBuilder{page: &pdpb.ReadKeptCopyResponse{}}
	for _, view := range views {
		rows, err := view.Iterate(keys.DataBounds(from.GetKey(), nil))
		if err != nil {
			return nil, err
		}
		defer rows.Close()
		rows.First()
		b.spaces = append(b.spaces, space{view, rows})
	}
	for key, offset := from.GetKey(), from.GetOffset(); ; {
		s, err := b.lowest()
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

// lowest returns the first space that has the next key, or nil at the end.
func (b *pageBuilder) lowest() (lowest *space, err error) {
	for i := range b.spaces {
		switch s := &b.spaces[i]; {
		case !s.rows.Valid():
			if err := s.rows.Err(); err != nil {
				return nil, err
			}
		case lowest == nil || bytes.Compare(s.rows.Key(), lowest.rows.Key()) < 0:
			lowest = s
		}
	}
	return lowest, nil
}

// add appends a string, or the piece of a collection at an offset. It returns the offset of the next
// piece, or zero if the key is complete.
func (b *pageBuilder) add(s *space, key []byte, offset uint64) (next uint64, err error) {
	head, err := keys.ParseRecord(s.rows.Value())
	if err != nil {
		return 0, err
	}
	b.bytes += recordOverheadBytes + len(key)
	value := head.Value
	if head.Type != collection.String {
		if value, err = dumpPiece(s.view, key, &head, offset); err != nil {
			return 0, err
		}
		if value == nil {
			b.page.Incomplete = append(b.page.Incomplete, key)
			return 0, nil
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

// pass moves all spaces beyond a key.
func (b *pageBuilder) pass(key []byte) {
	for _, s := range b.spaces {
		if s.rows.Valid() && bytes.Equal(keys.UserKey(s.rows.Key()), key) {
			s.rows.Next()
		}
	}
}

// dumpPiece returns an encoded piece, or nil if the collection was still being loaded.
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
		return nil, nil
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
