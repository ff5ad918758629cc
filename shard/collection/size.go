package collection

import "github.com/miruvor/miruvor/shard/collection/tree"

// Size measures the tree of a collection for a storage quota, in steps (C27). A step begins at the rank Ints[0]. The
// reply has the bytes of the entries that were measured, and the rank at which to continue, or 0 at the end. The op
// also works while the key is loading. It is sent only in gets and never enters the log, so it needs no feature
// level.
const Size Code = 4

const (
	// sizeWork bounds the work of one step of the op Size. That op reads no large values.
	sizeWork = 1 << 20
	// lengthBytes is the least that a leaf needs for the lengths of an entry's key and value.
	lengthBytes = 2
	// wordBytes is the largest overhead of storing one field, member or value: hashes, numbers and lengths.
	wordBytes = 40
	// pendingBytes is the size of the two tree entries for a stream's pending entry, without the names of the group
	// and the consumer.
	pendingBytes = 64
)

var sizeOps = []spec{{code: Size, name: "size", does: reads, ints: 1, run: measure}}

func measure(c *call, op *Op) error {
	var bytes uint64
	next := uint64(max(0, op.Int(0)))
	for e := range c.tree.Ascend(next, c.tree.Len()) {
		bytes += uint64(lengthBytes + len(e.Key) + e.Size())
		next++
		if c.tree.Work() >= sizeWork {
			break
		}
	}
	if next >= c.tree.Len() {
		next = 0
	}
	c.reply.Begin(KindArray)
	c.reply.Count(bytes)
	c.reply.Count(next)
	c.reply.End()
	return nil
}

// IsWhole reports whether all elements of a collection are in the given body of its head, so that the collection has
// no separate nodes.
func IsWhole(body []byte) bool {
	children, err := Children(body)
	return err == nil && len(children) == 0
}

// HeadBytes returns what a collection's head (the record under its key) adds to the size of the key. For a collection
// without nodes, that is the length of the body. For a collection with nodes, HeadBytes and the NodeBytes of all
// nodes add up to the result of the op Size.
func HeadBytes(body []byte) (uint64, error) {
	_, state, err := parseHeader(body)
	if err != nil {
		return 0, err
	}
	root, hadNodes := tree.RootOf(state)
	if !hadNodes {
		return uint64(len(body)), nil
	}
	c, err := tree.Measure(root)
	if !c.HasChildren {
		return uint64(len(body)), err
	}
	return sizeOfElements(c), err
}

// NodeBytes returns what a node adds to the size of its key. The node of a large value adds nothing, because the
// value is counted in the leaf that points to it. Empty data stands for a node that does not exist.
func NodeBytes(number uint64, data []byte) (uint64, error) {
	if tree.IsValue(number) || len(data) == 0 {
		return 0, nil
	}
	c, err := tree.Measure(data)
	return sizeOfElements(c), err
}

func sizeOfElements(c tree.Contents) uint64 { return lengthBytes*c.Elements + c.Bytes }

// HadNodes reports whether a collection has ever had a separate node. If so, some of its nodes may still be stored as
// garbage.
func HadNodes(body []byte) bool {
	_, state, _ := parseHeader(body) // HeadBytes reports a malformed header
	_, hadNodes := tree.RootOf(state)
	return hadNodes
}

// MaxAdded returns an upper bound on what an encoded op adds to the size of its key. It is for ops whose
// Code.Grows is true.
func MaxAdded(encoded []byte) int {
	op, err := ParseOp(encoded)
	switch {
	case err != nil:
		return 0
	case ExpiresFields(encoded): // the name of a field with an expiry is stored three times
		return 3*len(encoded) + 2*wordBytes*max(len(op.Args), min(len(encoded)/4, maxPieceElements))
	// The piece may hold members of a sorted set or pending entries of a stream, which are stored twice.
	case op.Code == Load:
		return 2*len(encoded) + 2*wordBytes*min(len(encoded)/2, maxPieceElements)
	case op.Code.Type() == SortedSet:
		return 2*len(encoded) + wordBytes*len(op.Args)
	}
	return len(encoded) + wordBytes*len(op.Args)
}

// AddedByDelivery returns an upper bound on the bytes that an encoded op has added to a stream by delivering entries
// to a consumer. It needs the op's reply, because only the reply shows how many entries have become pending.
func AddedByDelivery(encoded []byte, r Reply) int {
	op, err := ParseOp(encoded)
	if err != nil {
		return 0
	}
	entries, items := r.Next()
	if op.Code == XAutoClaim {
		_, items = items.Next() // skip the cursor
		entries, _ = items.Next()
	}
	if op.Code == XReadGroup && (op.Has(XNoAck) || !op.Has(XNew)) {
		entries.Len = 0
	}
	names := len(op.Arg(0)) + len(op.Arg(1))
	return names + wordBytes + entries.Len*(2*names+pendingBytes)
}
