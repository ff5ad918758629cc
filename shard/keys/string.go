package keys

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

// IsChunked reports whether the record is the head of a string (C32). It is false for nil.
func (r *Record) IsChunked() bool { return r != nil && r.Type == collection.Chunked }

// IsCollection reports whether clients see another type than a string. It is false for nil.
func (r *Record) IsCollection() bool { return r.IsHead() && !r.IsChunked() }

// StoredType returns the record's type. An absent key counts as an empty string.
func (r *Record) StoredType() collection.Type {
	if r == nil {
		return collection.String
	}
	return r.Type
}

// Len returns the length of a string, however it is stored, or that of a collection's head.
func (r *Record) Len() int {
	if r.IsChunked() {
		return collection.ChunkedLen(r.Value)
	}
	return len(r.Value)
}

// Children returns the numbers of the nodes to which a head refers.
func (r *Record) Children() ([]uint64, error) {
	if r.IsChunked() {
		return collection.ChunkNumbers(r.Len()), nil
	}
	return collection.Children(r.Value)
}

// Assemble returns a chunked string as the one record that clients see, and any other record as it is.
func (r *Record) Assemble(nodes collection.Nodes) (Record, error) {
	if !r.IsChunked() {
		return *r, nil
	}
	value, err := collection.OpenText(collection.Stored{Exists: true, Type: r.Type, Body: r.Value, Nodes: nodes}).Bytes()
	return Record{Value: value, Version: r.Version, Expiry: r.Expiry, IsLease: r.IsLease}, err
}

// ServedInChunks reports whether a job gets the record as a head and chunks. That includes a large string which is
// still one record (C33). It is false for nil.
func (r *Record) ServedInChunks() bool {
	return r.IsChunked() || (r != nil && !r.IsHead() && collection.WorthChunks(len(r.Value), level.Oldest))
}

// AsChunked returns a string's record with the head that it would have in chunks.
func (r *Record) AsChunked() Record {
	head := *r
	head.Type, head.Value = collection.Chunked, collection.ChunkedHead(r.Len())
	return head
}

// StoredNodes reads the nodes of one head from data that does not change, such as a snapshot.
type StoredNodes struct {
	Get func(key []byte) (value []byte, ok bool, err error)
	Key []byte
	ID  uint64
}

// Node implements collection.Nodes.
func (n StoredNodes) Node(number uint64) ([]byte, error) {
	key := NodeKey(partition.Of(n.Key), n.ID, number)
	value, ok, err := n.Get(key[:])
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("%w: node %d of collection %d is missing", collection.ErrCorrupt, number, n.ID)
	}
	_, data, err := ParseNode(value)
	return data, err
}
