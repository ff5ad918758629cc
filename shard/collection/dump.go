package collection

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/miruvor/miruvor/shard/internal/past"
)

// The ops that work on a collection of any type.
const (
	// Dump reads a chunk of the collection's elements, starting at the offset Ints[0]. The reply is an encoded Piece
	// in a bulk string, or null if the key is absent.
	Dump Code = 1
	// Load restores a collection chunk by chunk. Args[0] holds one chunk of elements, as an encoded Piece. The first
	// chunk replaces whatever the key holds. Until the last chunk is loaded, the only other ops allowed are Size and
	// those that replace the key. From past.Large on, further Args may hold the next chunks.
	Load Code = 2
	// DumpStretches is like Dump, but returns only selected ranges of elements. Ints[0] is the offset at which to
	// start. The remaining Ints are counts: how many elements to take, how many to skip, how many to take, and so on.
	DumpStretches Code = 5
)

var dumpOps = []spec{
	{code: Dump, name: "dump", does: reads, ints: 1, valid: validDump, run: dumpPiece},
	{code: Load, name: "load", event: "restore", does: writes | grows, args: 1, run: loadPieces},
	{code: DumpStretches, name: "dump|stretches", does: reads, ints: 2, valid: validStretches, run: dumpPiece},
}

// DumpOp returns the op that reads a chunk of a collection's elements, starting at the given offset. Any further
// arguments say alternately how many elements to take and to skip. For example, DumpOp(0, 5, 100, 2) takes 5
// elements, skips 100, and takes 2.
func DumpOp(offset uint64, stretches ...uint64) Op {
	op := Op{Code: Dump, Ints: []int64{int64(offset)}}
	for _, n := range stretches {
		op.Code, op.Ints = DumpStretches, append(op.Ints, int64(n))
	}
	return op
}

// MaxStretches limits the list of counts in a DumpStretches op, such as "take 5, skip 100, take 2". Each count is
// called a stretch. The limit allows one "take" and one "skip" for every element that fits into a reply.
const MaxStretches = 2 * maxPieceElements

// A DumpStretches op selects elements of a collection by a list of counts. maxStretch bounds each count, so that their
// sum cannot overflow.
const maxStretch = 1 << 40

// LoadOp returns the op that adds the elements of an encoded Piece to a collection, as a restore or an import does.
func LoadOp(piece []byte) Op { return Op{Code: Load, Args: [][]byte{piece}} }

func validDump(op *Op) error {
	if op.Int(0) < 0 {
		return invalid("the offset of a dump is out of range")
	}
	return nil
}

func validStretches(op *Op) error {
	if len(op.Ints) > 1+MaxStretches || slices.ContainsFunc(op.Ints, func(n int64) bool { return n < 0 || n > maxStretch }) {
		return invalid("a dump takes at most %d stretches, of up to %d elements", MaxStretches, maxStretch)
	}
	return nil
}

func dumpPiece(c *call, op *Op) error {
	if !c.exists {
		c.reply.Null()
		return nil
	}
	p := Piece{Type: c.typ, Offset: uint64(op.Int(0)), Last: true}
	if op.Code == Dump {
		count := c.pageLen(op, math.MaxInt64)
		c.dumpStretch(&p, p.Offset, count)
		p.Last = p.Last && int64(len(p.Elements)) < count
	} else {
		for i, from := 1, p.Offset; i < len(op.Ints) && p.Last; i += 2 {
			c.dumpStretch(&p, from, op.Int(i))
			from += uint64(op.Int(i) + op.Int(i+1))
		}
	}
	c.reply.Bulk(AppendPiece(nil, &p))
	return nil
}

// dumpStretch appends up to count elements of the collection to p, starting at the given position. If p gets full
// before that, it clears p.Last to show that more elements follow.
func (c *call) dumpStretch(p *Piece, from uint64, count int64) {
	if count == 0 {
		return
	}
	layouts[c.typ].dump(c, from, func(e Element) bool {
		p.Last = p.Last && p.Add(e)
		count--
		return p.Last && count > 0
	})
}

// PieceInHead returns all elements of a small collection that is stored entirely in its head. The head is the record
// under the collection's key (C2), and "body" is its content. The result is false if the collection has further
// records, or if it cannot be read.
func PieceInHead(t Type, body []byte) (Piece, bool) {
	op := DumpOp(0)
	result, err := Run(&op, Stored{Exists: true, Type: t, Body: body, Nodes: noNodes{}})
	if err != nil || result.Refused != 0 {
		return Piece{}, false
	}
	p, err := ParsePiece(result.Reply.Decode().Bytes)
	return p, err == nil && p.Last
}

type noNodes struct{}

var errNoNodes = errors.New("only the head is at hand")

func (noNodes) Node(uint64) ([]byte, error) { return nil, errNoNodes }

// beginsLoad reports whether the op loads the first piece of a collection. Such an op replaces whatever its key
// holds.
func beginsLoad(op *Op) bool {
	return op.Code == Load && parsePieceHeader(&decoder{rest: op.Arg(0)}).Offset == 0
}

func loadPieces(c *call, op *Op) error {
	pieces := op.Args
	if c.level < past.Large {
		pieces = pieces[:1]
	}
	for i, piece := range pieces {
		if i > 0 && (c.loadedSoFar == 0 || parsePieceHeader(&decoder{rest: piece}).Type != c.typ) {
			return invalid("the pieces belong to several collections")
		}
		if err := c.loadPiece(piece); err != nil {
			return err
		}
	}
	c.reply.OK()
	return nil
}

func (c *call) loadPiece(encoded []byte) error {
	p, err := parsePieceAt(c.level, encoded)
	if err != nil {
		return err
	}
	if p.Offset != c.loadedSoFar || (c.exists && p.Type != c.typ) {
		return failed(fmt.Sprintf("ERR the key does not wait for a piece of a %s at offset %d: load it again from its first piece", p.Type, p.Offset))
	}
	c.typ = p.Type
	for _, e := range p.Elements {
		if err := layouts[c.typ].load(c, e); err != nil {
			return err
		}
	}
	if c.typ == Bitmap && c.counters[bitmapLength] == 0 {
		return errNoLength
	}
	c.loadedSoFar += uint64(len(p.Elements))
	if p.Last {
		c.loadedSoFar = 0
	}
	return nil
}
