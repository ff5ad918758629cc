package collection

import (
	"encoding/binary"
	"slices"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// A long read runs a reading op with higher limits, on one state of its key and outside the log (C34). Its reply may
// exceed a message, so the store holds it while the router fetches it. Both ops reply with a [Part].
const (
	// LongRead runs the encoded op Args[0], whose reply may have Ints[0] bytes. Further Args are a job's uncommitted
	// ops on the key, whose changes the read must see.
	LongRead Code = 14
	// NextPart continues the reply with the ID Ints[0] at the offset Ints[1]. The store drops a reply once a part has
	// reached its end.
	NextPart Code = 15
)

var longReadOps = []spec{
	{code: LongRead, name: "longread", does: reads | outsideLog, ints: 1, args: 1, run: onlyAsGet},
	{code: NextPart, name: "longread|next", does: reads | outsideLog, ints: 2, run: onlyAsGet},
}

func onlyAsGet(_ *call, op *Op) error { return invalid("%s must be a request of its own", op.Code) }

const (
	// These limits apply to a long read that streams. They allow a search of a million elements of 1 KiB.
	maxStreamedNodes = 1 << 21
	maxStreamedWork  = 1<<31 - 1
	// elementBytes is the least that an element takes in the Redis protocol. If the store must sort or collect the
	// elements first, each counts as sortedElementBytes, which bounds the memory for that.
	elementBytes       = 6
	sortedElementBytes = 16
)

// partBytes is small enough that the other responses on a connection hardly wait behind a part.
var partBytes = threshold.Size{Normal: 1 << 20, Tiny: 16}

// RunLong executes a LongRead, and returns the whole reply. maxReplyBytes is what the store's memory allows.
func RunLong(read *Op, s Stored, maxReplyBytes int) (Result, error) {
	op, err := ParseOp(read.Args[0])
	if err != nil || op.Code.Writes() {
		return refused(invalid("a long read needs a valid op that only reads"), 0)
	}
	work, err := replay(read.Args[1:], &s)
	if err != nil {
		return refused(err, work)
	}
	limits := treeLimits
	limits.Reads = maxStreamedNodes
	if op.Code.streams() {
		limits.Work = maxStreamedWork
	}
	s.longReplyBytes = max(1, min(int(read.Int(0)), maxReplyBytes, MaxLargeReply))
	result, err := run(&op, s, &limits)
	result.Work += work
	return result, err
}

// replay changes s to what the key would hold after the ops.
func replay(ops [][]byte, s *Stored) (work int, err error) {
	nodes := changedNodes{s.Nodes, map[uint64][]byte{}}
	for _, encoded := range ops {
		op, err := ParseOp(encoded)
		if err != nil {
			return work, err
		}
		s.Nodes = nodes
		result, err := Run(&op, *s)
		work += result.Work
		switch {
		case err != nil:
			return work, err
		case result.Effect != Updated, work > MaxWork:
			return work, tooMuchWork(&treeLimits, "change less of a long list before searching it")
		}
		s.Body = result.Body
		for _, node := range result.Written {
			nodes.changed[node.Number] = node.Data
		}
	}
	return work, nil
}

type changedNodes struct {
	stored  Nodes
	changed map[uint64][]byte
}

func (n changedNodes) Node(number uint64) ([]byte, error) {
	if data, changed := n.changed[number]; changed {
		return data, nil
	}
	return n.stored.Node(number)
}

// streams reports whether the op only walks through the tree, so that its memory does not grow with its work.
func (c Code) streams() bool {
	return slices.Contains([]Code{HGetAll, HKeys, HVals, SMembers, LRange, LPos, LLocate, ZRange, ZGeoSearch, XRange, XRead, GetRange}, c)
}

// expectElements refuses an op before it reads its elements, if their number alone is too large.
func (c *call) expectElements(count uint64, bytesEach int) {
	if (c.short || c.long) && count > uint64(c.reply.limit/bytesEach) {
		tree.Abort(errReplyFull)
	}
}

// Part is a stretch of the reply to a long read. The zero Part says that the store does not hold that reply.
type Part struct {
	ID int64
	// Total is the size of the whole reply.
	Total int
	Bytes []byte
}

// PartOf returns the part of a reply that begins at the offset, and whether it is the last.
func PartOf(whole Reply, id, offset int64) (p Part, last bool) {
	rest := whole[min(uint64(offset), uint64(len(whole))):]
	p = Part{ID: id, Total: len(whole), Bytes: rest[:min(len(rest), partBytes.Get())]}
	return p, len(p.Bytes) == len(rest)
}

// Encode returns the part as the value of a response.
func (p Part) Encode() []byte {
	return append(binary.AppendUvarint(binary.AppendVarint(nil, p.ID), uint64(p.Total)), p.Bytes...)
}

// ParsePart is the inverse of Encode. It returns the zero Part for malformed bytes.
func ParsePart(encoded []byte) Part {
	d := decoder{rest: encoded}
	id, total := d.signed(), d.number()
	if d.failed || total > MaxLargeReply {
		return Part{}
	}
	return Part{ID: id, Total: int(total), Bytes: d.rest}
}
