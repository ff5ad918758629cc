package collection

import (
	"encoding/binary"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// Piece is a chunk of consecutive elements of a collection. The op Dump returns pieces, and the op Load takes them
// (C22). Backups store pieces, so the format of a piece must stay independent of how stores lay out a collection.
type Piece struct {
	Type Type
	// Offset is the number of elements in the pieces before this one.
	Offset   uint64
	Last     bool
	Elements []Element

	bytes int // the size of the elements that Add has appended
}

// Element is one element of a collection, as a list of byte strings (words). Numbers are in decimal.
//   - hash: field, value, and the expiry if there is one
//   - set: member
//   - list: value
//   - sorted set: member, score
//   - stream: a tag and further words; see stream_dump.go
//   - bitmap: offset, bytes
type Element [][]byte

const (
	// pieceBytes is the maximum size of a Piece. A Piece with a single element may be larger.
	pieceBytes = 1 << 20
	// maxPieceElements bounds the number of elements in a Piece. Loading a larger Piece would rewrite more nodes, and
	// make other writes wait longer.
	maxPieceElements = 2048
)

// Add appends an element to p, or returns false if p is full. It always accepts the first element, however large.
func (p *Piece) Add(e Element) bool {
	size := 0
	for _, word := range e {
		size += binary.MaxVarintLen32 + len(word)
	}
	if len(p.Elements) > 0 && (len(p.Elements) >= maxPieceElements || p.bytes+size > pieceBytes) {
		return false
	}
	p.Elements = append(p.Elements, e)
	p.bytes += size
	return true
}

// AppendPiece appends the encoding of p to b. The encoding consists of:
//   - one byte for p.Type, and one for p.Last
//   - p.Offset and the number of elements, as uvarints
//   - for each element, the number of its strings, and then each string with a length prefix
func AppendPiece(b []byte, p *Piece) []byte {
	last := byte(0)
	if p.Last {
		last = 1
	}
	b = append(b, byte(p.Type), last)
	b = binary.AppendUvarint(b, p.Offset)
	b = binary.AppendUvarint(b, uint64(len(p.Elements)))
	for _, e := range p.Elements {
		b = appendWords(b, e)
	}
	return b
}

// ParsePiece decodes what AppendPiece has encoded. The elements of the result share memory with b. Any error is a
// *Refusal.
func ParsePiece(b []byte) (Piece, error) { return parsePieceAt(level.Newest, b) }

func parsePieceAt(l level.Level, b []byte) (Piece, error) {
	d := decoder{rest: b}
	p := parsePieceHeader(&d)
	n := d.count()
	if n > maxPieceElements {
		return Piece{}, tooLarge(redislimit.Request, "a piece has %d elements, and the limit is %d: split it", n, maxPieceElements)
	}
	p.Elements = make([]Element, n)
	for i := range p.Elements {
		p.Elements[i] = d.words()
	}
	switch {
	case !d.done():
		return Piece{}, invalid("the piece is malformed")
	case p.Type == String:
		return Piece{}, invalid("the piece is of %s, which is no collection of this release", p.Type)
	case !p.Type.IsCollection(), p.Type == Bitmap && l < past.Bitmaps:
		return Piece{}, invalid("the piece is of type %d, which is no collection of this release", p.Type)
	case n == 0 && !p.Last:
		return Piece{}, invalid("only the last piece may be empty")
	}
	return p, nil
}

// Extent says where a Piece, one chunk of a collection, lies in that collection. The chunk holds the elements at the
// positions [Offset, End).
type Extent struct {
	Offset, End uint64
	Last        bool
}

// ExtentOf returns the range of element positions that an encoded Piece covers. It reads only the header, and assumes
// that b is valid.
func ExtentOf(b []byte) Extent {
	d := decoder{rest: b}
	p := parsePieceHeader(&d)
	return Extent{Offset: p.Offset, End: p.Offset + d.number(), Last: p.Last}
}

func parsePieceHeader(d *decoder) Piece {
	p := Piece{Type: Type(d.byte())}
	last := d.byte()
	p.Last = last == 1
	p.Offset = d.number()
	if last > 1 {
		d.fail()
	}
	return p
}
