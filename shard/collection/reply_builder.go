package collection

import (
	"encoding/binary"
	"math"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Builder writes a Reply. The zero value is ready for use.
type Builder struct {
	buf []byte
	// open is a stack of the unfinished aggregates (arrays, sets and maps). The innermost is last.
	open []aggregate
	// limit, if not zero, is the size of the reply at which the Builder aborts the running op.
	limit int
	// grows, if set, is called with the new size before the buffer is enlarged. It enforces the op's memory limit.
	grows interface{ replyGrows(bytes int) }
}

type aggregate struct {
	lenAt int // where in Builder.buf the length of this array, set or map is stored
	len   uint32
}

// Null adds a Redis null to the reply.
func (b *Builder) Null() { b.kind(KindNull, 0) }

// NullArray adds a null array to the reply. RESP2 distinguishes it from a null string.
func (b *Builder) NullArray() { b.kind(KindNullArray, 0) }

// Int adds an integer.
func (b *Builder) Int(n int64) {
	b.kind(KindInt, 0)
	b.buf = binary.AppendVarint(b.buf, n)
}

// Count adds a count as an integer.
func (b *Builder) Count(n uint64) { b.Int(int64(n)) }

// Bool adds the integer 1 or 0.
func (b *Builder) Bool(v bool) {
	if v {
		b.Int(1)
	} else {
		b.Int(0)
	}
}

// Double adds a float.
func (b *Builder) Double(f float64) {
	b.kind(KindDouble, 0)
	b.buf = binary.LittleEndian.AppendUint64(b.buf, math.Float64bits(f))
}

// Bulk adds a bulk string to the reply.
func (b *Builder) Bulk(v []byte) { addWord(b, KindBulk, v) }

// zeroedBulk adds a bulk string of n zeros, and returns them for the caller to overwrite.
func (b *Builder) zeroedBulk(n int) []byte {
	b.kind(KindBulk, n)
	b.buf = append(binary.AppendUvarint(b.buf, uint64(n)), make([]byte, n)...)
	return b.buf[len(b.buf)-n:]
}

// Text adds s to the reply as a bulk string.
func (b *Builder) Text(s string) { addWord(b, KindBulk, s) }

// Status adds a simple string.
func (b *Builder) Status(s string) { addWord(b, KindStatus, s) }

// OK adds the status OK.
func (b *Builder) OK() { b.Status("OK") }

// Error adds an error to the reply. The text must begin with a Redis error code, such as ERR or WRONGTYPE.
func (b *Builder) Error(text string) { addWord(b, KindError, text) }

// Begin starts an aggregate in the reply. The values that are added before the matching call of End become its items.
func (b *Builder) Begin(k Kind) {
	b.kind(k, 0)
	b.open = append(b.open, aggregate{lenAt: len(b.buf)})
	b.buf = binary.LittleEndian.AppendUint32(b.buf, 0)
}

// End finishes the innermost array, set or map that Begin has started.
func (b *Builder) End() {
	last := b.open[len(b.open)-1]
	binary.LittleEndian.PutUint32(b.buf[last.lenAt:], last.len)
	b.open = b.open[:len(b.open)-1]
}

// Value adds a value that Decode has returned.
func (b *Builder) Value(v Value) {
	switch v.Kind {
	case KindInt:
		b.Int(v.Int)
	case KindDouble:
		b.Double(v.Float)
	case KindBulk, KindStatus, KindError:
		addWord(b, v.Kind, v.Bytes)
	case KindArray, KindSet, KindMap, KindPairs:
		b.Begin(v.Kind)
		for _, item := range v.Items {
			b.Value(item)
		}
		b.End()
	case KindNull, KindNullArray:
		b.kind(v.Kind, 0)
	}
}

// Reply returns the encoded reply. Each call of Begin must have been matched by a call of End.
func (b *Builder) Reply() Reply { return b.buf }

func addWord[T string | []byte](b *Builder, k Kind, word T) {
	b.kind(k, len(word))
	b.buf = appendWord(b.buf, word)
}

// kind begins a new value in the reply by writing its type byte. textBytes is the length of the text that will
// follow, and is used to check the size limit and to grow the buffer.
func (b *Builder) kind(k Kind, textBytes int) {
	needed := len(b.buf) + 1 + binary.MaxVarintLen64 + textBytes
	if b.limit > 0 && needed > b.limit {
		tree.Abort(errReplyFull)
	}
	if b.limit > 0 && needed > max(cap(b.buf), smallReplyBytes) {
		b.grow(needed)
	}
	if n := len(b.open); n > 0 {
		b.open[n-1].len++
	}
	b.buf = append(b.buf, byte(k))
}

// expect checks the op's limits for a reply that is not built yet.
func (b *Builder) expect(bytes int) {
	if bytes > b.limit {
		tree.Abort(errReplyFull)
	}
	if b.grows != nil {
		b.grows.replyGrows(bytes)
	}
}

// smallReplyBytes is the size up to which a reply's buffer grows by plain append. A larger buffer is enlarged by
// Builder.grow, which wastes less memory.
const smallReplyBytes = 4 << 10

// grow enlarges the buffer so that it holds at least "needed" bytes. The capacity grows by 50 % or more, up to
// the limit. Go's append grows in smaller steps, and would leave garbage of four times the reply's size.
func (b *Builder) grow(needed int) {
	size := min(max(needed, cap(b.buf)+cap(b.buf)/2), b.limit)
	if b.grows != nil {
		b.grows.replyGrows(size)
	}
	b.buf = append(make([]byte, 0, size), b.buf...)
}
