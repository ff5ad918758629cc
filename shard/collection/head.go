package collection

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// ErrCorrupt is the error for stored bytes that no op can have written.
var ErrCorrupt = tree.ErrCorrupt

// header is a collection's metadata. The record under the collection's key holds the header, followed by the root of
// the elements' B+tree (C1).
//
// The fields below are encoded in order, as uvarints. The array is written without its trailing zeros, and is
// preceded by the number of remaining elements.
type header struct {
	// A restore or import loads a collection in several steps. loadedSoFar counts the elements that have arrived. It
	// is zero once the collection is complete.
	loadedSoFar uint64
	// counters holds numbers whose meaning depends on the collection's type, such as the length of a stream.
	counters [8]uint64
}

func (h *header) append(b []byte) []byte {
	counters := h.counters[:]
	for len(counters) > 0 && counters[len(counters)-1] == 0 {
		counters = counters[:len(counters)-1]
	}
	b = binary.AppendUvarint(b, h.loadedSoFar)
	b = binary.AppendUvarint(b, uint64(len(counters)))
	for _, n := range counters {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func parseHeader(body []byte) (h header, treeState []byte, err error) {
	d := decoder{rest: body}
	h.loadedSoFar = d.number()
	n := d.count()
	for i := range min(n, len(h.counters)) {
		h.counters[i] = d.number()
	}
	if d.failed || n > len(h.counters) || len(d.rest) == 0 {
		return header{}, nil, fmt.Errorf("%w: a head of %d bytes is malformed", ErrCorrupt, len(body))
	}
	return h, d.rest, nil
}

// counterOf returns one counter of an encoded header, or zero while the collection is being loaded.
func counterOf(body []byte, index uint64) uint64 {
	d := decoder{rest: body}
	if d.number() != 0 || d.number() <= index {
		return 0
	}
	for range index {
		d.number()
	}
	return d.number()
}

// IsLoading reports whether a collection is incomplete, because it is still being restored or imported (C22).
func IsLoading(body []byte) bool {
	d := decoder{rest: body}
	return d.number() != 0
}

// Children returns the node IDs of the root's children in a collection's B+tree. "body" comes from the record under
// the collection's key. When that key is deleted or overwritten, the shard needs these IDs to delete the rest of the
// tree later (C8).
func Children(body []byte) ([]uint64, error) {
	var c call
	if err := c.open(body, nil, &treeLimits); err != nil {
		return nil, err
	}
	defer c.tree.Close()
	return c.tree.Children(), nil
}

// Len returns the number of elements of a collection.
func Len(t Type, body []byte) (uint64, error) {
	c, err := inspect(Stored{Type: t, Body: body})
	if err != nil {
		return 0, err
	}
	defer c.tree.Close()
	return c.size(), nil
}

// Check reads a whole collection and tests all its invariants. It calls visit with the ID of each tree node.
func Check(s Stored, visit func(number uint64)) error {
	if s.Type == Chunked {
		return OpenText(s).check(visit)
	}
	c, err := inspect(s)
	if err != nil {
		return err
	}
	defer c.tree.Close()
	return tree.Guard(func() error {
		c.tree.Check(visit)
		l := layouts[c.typ]
		switch {
		case c.loadedSoFar != 0:
			return nil
		case c.size() == 0 && !l.keepsEmpty:
			return fmt.Errorf("%w: an empty %s is stored", ErrCorrupt, c.typ)
		case l.check != nil:
			return l.check(c)
		}
		return nil
	})
}

// inspect opens a stored collection for examination outside an op. The limits on an op's reads and work do not apply.
func inspect(s Stored) (*call, error) {
	if !s.Type.IsCollection() {
		return nil, fmt.Errorf("%w: %s is no collection", ErrCorrupt, s.Type)
	}
	limits := treeLimits
	limits.Reads = math.MaxInt
	limits.Work = math.MaxInt
	c := &call{exists: true, typ: s.Type}
	return c, c.open(s.Body, s.Nodes, &limits)
}
