package collection

import "github.com/miruvor/miruvor/shard/collection/tree"

// Size is the op that measures a collection's bytes for a storage quota (C27). One op measures a limited part of the
// collection's B+tree, starting at the position Ints[0]. The reply holds that part's size and the start position for
// the next op, which is 0 at the end.
//
// Size works even on a partly restored collection. It never enters the Raft log, so it needs no feature level.
const Size Code = 4

const (
	// sizeWork limits roughly how many bytes of a collection's B+tree one Size op reads. Large values are stored
	// separately and are not read, so they do not count towards this limit.
	sizeWork = 1 << 20
	// lengthBytes is the minimum overhead of an entry in a tree leaf: one byte each for the lengths of its key and
	// its value.
	lengthBytes = 2
	// wordBytes is the maximum overhead, in bytes, of storing one field, member or value. It covers metadata such as
	// length prefixes and the hash of the name.
	wordBytes = 40
	// pendingBytes is the storage needed to remember that a stream entry was delivered but not acknowledged. This
	// takes two B+tree entries. The names of the group and the consumer are counted separately.
	pendingBytes = 64
)

var sizeOps = []spec{{code: Size, name: "size", does: reads, ints: 1, run: measure}}

func measure(c *call, op *Op) error {
	from := uint64(max(0, op.Int(0)))
	entries, bytes := c.measureUntil(from, c.tree.Len(), sizeWork)
	next := from + entries
	if next >= c.tree.Len() {
		next = 0
	}
	c.reply.Begin(KindArray)
	c.reply.Count(bytes)
	c.reply.Count(next)
	c.reply.End()
	return nil
}

// measureUntil adds up the tree's entries at the positions [from, to). It stops once the op's work has reached limit.
func (c *call) measureUntil(from, to uint64, limit int) (entries, bytes uint64) {
	for e := range c.tree.Ascend(from, to) {
		bytes += uint64(lengthBytes + e.KeySize() + e.Size())
		entries++
		if c.tree.Work() >= limit {
			break
		}
	}
	return entries, bytes
}

// IsWhole reports whether a collection is stored entirely in the record under its key, without separate B+tree nodes.
// The argument is the body of that record.
func IsWhole(body []byte) bool {
	children, err := Children(body)
	return err == nil && len(children) == 0
}

// HeadBytes returns the storage usage of a collection's head. For a collection that fits entirely into its head, the
// result is len(body).
//
// A larger collection also has B+tree nodes in separate records, which the function NodeBytes measures. The sizes of
// the head and all nodes add up to what the Size op reports.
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

// NodeBytes returns the storage usage of one node of a collection's B+tree. A large value is stored in a node of its
// own. Such a node counts as zero, because the leaf that points to it already counts the value. Empty data stands for
// a missing node.
func NodeBytes(number uint64, data []byte) (uint64, error) {
	if tree.IsValue(number) || len(data) == 0 {
		return 0, nil
	}
	c, err := tree.Measure(data)
	return sizeOfElements(c), err
}

func sizeOfElements(c tree.Contents) uint64 { return lengthBytes*c.Elements + c.Bytes }

// HadNodes reports whether a collection has ever been too large for a single record. If so, it has stored B+tree
// nodes in further records. Some of those may still await deletion, even if the collection is small again.
func HadNodes(body []byte) bool {
	_, state, _ := parseHeader(body) // The error can be ignored here, because HeadBytes reports a corrupt body.
	_, hadNodes := tree.RootOf(state)
	return hadNodes
}

// MaxAdded returns an upper bound on the bytes by which an encoded op can enlarge its collection. Use it only for ops
// that may add data (see Code.Grows).
func MaxAdded(encoded []byte) int {
	op, err := ParseOp(encoded)
	switch {
	case err != nil:
		return 0
	// An expiring field's name is stored three times: with its value, and in two indexes of expiry times.
	case ExpiresFields(encoded):
		return 3*len(encoded) + 2*wordBytes*max(len(op.Args), min(len(encoded)/4, maxPieceElements))
	// A Load op restores elements of any type, so assume that each is stored twice. That is true of a sorted set's
	// members, and also of a stream's pending entries.
	case op.Code == Load:
		return 2*len(encoded) + 2*wordBytes*min(len(encoded)/2, len(op.Args)*maxPieceElements)
	// A patch can make a bitmap store the zeros between it and the other bytes of its page.
	case op.Code.OnString() && !op.EditsText(String):
		return len(encoded) + (PageBytes+wordBytes)*len(op.Ints) + len(encoded)/PageBytes*wordBytes
	case op.Code.Type() == SortedSet:
		return 2*len(encoded) + wordBytes*len(op.Args)
	}
	return len(encoded) + wordBytes*len(op.Args)
}

// AddedByDelivery returns an upper bound on the bytes that an op such as XREADGROUP has added to a stream. The stream
// stores a record for each entry that it delivers to a consumer. The op's reply r shows how many were delivered.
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
