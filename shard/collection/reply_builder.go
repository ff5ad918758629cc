package collection

import (
	"encoding/binary"
	"math"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Builder writes a Reply. The zero value is ready for use.
type Builder struct {
	buf []byte
	// open holds the aggregates that have begun and not ended, the innermost last.
	open []aggregate
	// bounded is set inside Run, where a reply above MaxReply aborts the op.
	bounded bool
	// grows, if set, is told the new size of the buffer before a larger buffer is allocated.
	grows interface{ replyGrows(bytes int) }
}

type aggregate struct {
	lenAt int // the offset of the aggregate's length in Builder.buf
	len   uint32
}

// Null adds a missing value.
func (b *Builder) Null() { b.kind(KindNull, 0) }

// NullArray adds a missing array.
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

// Bulk adds bytes.
func (b *Builder) Bulk(v []byte) { addWord(b, KindBulk, v) }

// Text adds a string as a bulk.
func (b *Builder) Text(s string) { addWord(b, KindBulk, s) }

// Status adds a simple string.
func (b *Builder) Status(s string) { addWord(b, KindStatus, s) }

// OK adds the status OK.
func (b *Builder) OK() { b.Status("OK") }

// Error adds an error. Its text begins with a word in capitals.
func (b *Builder) Error(text string) { addWord(b, KindError, text) }

// Begin adds an aggregate. The values until End are its items.
func (b *Builder) Begin(k Kind) {
	b.kind(k, 0)
	b.open = append(b.open, aggregate{lenAt: len(b.buf)})
	b.buf = binary.LittleEndian.AppendUint32(b.buf, 0)
}

// End closes the innermost aggregate.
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

// Reply returns what was added. Every aggregate must have ended.
func (b *Builder) Reply() Reply { return b.buf }

func addWord[T string | []byte](b *Builder, k Kind, word T) {
	b.kind(k, len(word))
	b.buf = appendWord(b.buf, word)
}

// kind begins a value, and makes room for the given number of bytes of text.
func (b *Builder) kind(k Kind, textBytes int) {
	needed := len(b.buf) + 1 + binary.MaxVarintLen64 + textBytes
	if b.bounded && needed > MaxReply {
		tree.Abort(errReplyTooLarge)
	}
	if b.bounded && needed > max(cap(b.buf), smallReplyBytes) {
		b.grow(needed)
	}
	if n := len(b.open); n > 0 {
		b.open[n-1].len++
	}
	b.buf = append(b.buf, byte(k))
}

// smallReplyBytes is the size up to which Go's append grows the buffer of a reply. Beyond this size, Builder.grow
// takes over.
const smallReplyBytes = 4 << 10

// grow enlarges the buffer to hold the needed number of bytes. If a large reply grew by append instead, it would
// leave four times its size as garbage.
func (b *Builder) grow(needed int) {
	size := min(max(needed, cap(b.buf)+cap(b.buf)/2), MaxReply)
	if b.grows != nil {
		b.grows.replyGrows(size)
	}
	b.buf = append(make([]byte, 0, size), b.buf...)
}
