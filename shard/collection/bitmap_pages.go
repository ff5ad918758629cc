package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

const (
	// PageBytes is part of the stored format, and of dumps. An edit rewrites one page, which so costs no more than a node
	// of the tree above it. The leaves of the longest bitmap are still few enough for one op.
	PageBytes = 1 << 10
	// pageHeaderBytes holds two numbers of 16 bits: where the data begins in its page, and how many bits are set.
	pageHeaderBytes = 4
	// pagesPerPause are written in about a millisecond.
	pagesPerPause = 512
	// maxRewrittenBytes bounds the memory of an op, in which a patch of a few bytes can rewrite a whole page.
	maxRewrittenBytes = 64 << 20
)

// pages is the [text] of a bitmap. Its tree maps the number of each page with a set bit to a header and the page's
// bytes, without the zeros at both ends. A leaf has the start of each value, so counting bits reads no page.
type pages struct {
	tree   *tree.Tree
	length *uint64
	// recent is the page that byteAt has read last, if hasRecent.
	recent       Patch
	hasRecent    bool
	writtenBytes int
}

// page is what a leaf says about a page: the stored bytes are [at, end) of the string.
type page struct {
	at, end, ones int
	entry         tree.Entry
}

func pageKey(offset int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(offset/PageBytes)) }

func encodePage(p Patch) []byte {
	value := make([]byte, 0, pageHeaderBytes+len(p.Data))
	value = binary.BigEndian.AppendUint16(value, uint16(p.At%PageBytes))
	value = binary.BigEndian.AppendUint16(value, uint16(onesIn(p.Data)))
	return append(value, p.Data...)
}

func pageOf(e tree.Entry) page {
	key, header, size := e.KeyPrefix(), e.Prefix(), e.Size()-pageHeaderBytes
	if len(key) != 4 || size <= 0 || int(binary.BigEndian.Uint16(header))+size > PageBytes {
		tree.Abort(fmt.Errorf("%w: a page of a bitmap is malformed", ErrCorrupt))
	}
	at := int(binary.BigEndian.Uint32(key))*PageBytes + int(binary.BigEndian.Uint16(header))
	return page{at: at, end: at + size, ones: int(binary.BigEndian.Uint16(header[2:])), entry: e}
}

func (p page) data() []byte { return p.entry.Value()[pageHeaderBytes:] }

// bits returns the page's part of the bits [from, to) of the string.
func (p page) bits(from, to int) bitSpan { return spanIn(p.data(), from-8*p.at, to-8*p.at) }

func onesIn(data []byte) int { return spanIn(data, 0, 8*len(data)).count() }

func (b *pages) size() int { return int(*b.length) }

// within yields the pages that store some of the bytes [from, to).
func (b *pages) within(from, to int) iter.Seq[page] {
	return func(yield func(page) bool) {
		if from >= to {
			return
		}
		first, _ := b.tree.Rank(pageKey(from))
		for e := range b.tree.Ascend(first, b.tree.Len()) {
			if p := pageOf(e); p.at >= to || (p.end > from && !yield(p)) {
				return
			}
		}
	}
}

// stored returns the stored bytes of the page that has the offset.
func (b *pages) stored(offset int) Patch {
	e, found := b.tree.Get(pageKey(offset))
	if !found {
		return Patch{At: offset}
	}
	p := pageOf(e)
	return Patch{p.at, p.data()}
}

func (b *pages) byteAt(offset int) byte {
	if !b.hasRecent || b.recent.At/PageBytes != offset/PageBytes {
		b.recent, b.hasRecent = b.stored(offset), true
	}
	if offset < b.recent.At || offset >= b.recent.End() {
		return 0
	}
	return b.recent.Data[offset-b.recent.At]
}

func (b *pages) copyTo(zeros []byte, from int) {
	for p := range b.within(from, from+len(zeros)) {
		start := max(from, p.at)
		copy(zeros[start-from:], p.data()[start-p.at:])
	}
}

func (b *pages) count(from, to int) (n int) {
	for p := range b.within(from/8, (to+7)/8) {
		if from <= 8*p.at && 8*p.end <= to {
			n += p.ones
		} else {
			n += p.bits(from, to).count()
		}
	}
	return n
}

func (b *pages) find(from, to int, set bool) int {
	for p := range b.within(from/8, (to+7)/8) {
		if !set && from < 8*p.at {
			return from
		}
		if isFull := p.ones == 8*(p.end-p.at); set || !isFull {
			if at := p.bits(from, to).find(set); at >= 0 {
				return 8*p.at + at
			}
		}
		from = 8 * p.end
	}
	if !set && from < to {
		return from
	}
	return -1
}

func (b *pages) write(p Patch) {
	*b.length = max(*b.length, uint64(p.End()))
	b.hasRecent = false
	for part := range p.split() {
		var whole [PageBytes]byte
		start, old := part.At-part.At%PageBytes, Patch{}
		if len(part.Data) < PageBytes {
			old = b.stored(start)
		}
		copy(whole[old.At%PageBytes:], old.Data)
		copy(whole[part.At-start:], part.Data)
		next := Patch{start, whole[:]}.trimmed()
		if len(next.Data) == 0 {
			b.tree.Delete(pageKey(start))
			continue
		}
		b.tree.Put(pageKey(start), encodePage(next))
		b.writtenBytes += len(next.Data)
	}
}

// split yields the patch's part of each page.
func (p Patch) split() iter.Seq[Patch] {
	return func(yield func(Patch) bool) {
		for at := p.At; at < p.End(); {
			end := min(p.End(), at-at%PageBytes+PageBytes)
			if !yield(Patch{at, p.Data[at-p.At : end-p.At]}) {
				return
			}
			at = end
		}
	}
}

var zeroPage [PageBytes]byte

// trimmed returns a part of a page without the zeros at both ends.
func (p Patch) trimmed() Patch {
	if bytes.HasPrefix(zeroPage[:], p.Data) { // much faster than trimming
		return Patch{At: p.At}
	}
	data := bytes.TrimLeft(p.Data, "\x00")
	return Patch{p.End() - len(data), bytes.TrimRight(data, "\x00")}
}
