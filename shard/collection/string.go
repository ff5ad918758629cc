package collection

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// text is what the ops on strings read: a [Text], or the [pages] of a bitmap. Ranges are [from, to).
type text interface {
	size() int
	byteAt(offset int) byte
	// copyTo fills a zeroed buffer with the bytes from an offset on.
	copyTo(zeros []byte, from int)
	// count and find take ranges of bits. find returns the offset of the first set or clear bit, or -1.
	count(from, to int) int
	find(from, to int, set bool) int
}

// Text is a string that is open for one command, whether it is one record or [Chunked]. It reads only the chunks that
// the command needs, and changes no stored bytes. Its private methods must run inside tree.Guard.
type Text struct {
	stored Stored
	length int
	// kept holds the chunks that the command may need again.
	kept      map[chunk][]byte
	readBytes int
}

// Patch overwrites the bytes of a string from an offset on. A string that is too short is padded with zeros first.
type Patch struct {
	At   int
	Data []byte
}

// End returns the offset after the patch.
func (p Patch) End() int { return p.At + len(p.Data) }

// OpenText opens what a key holds. An absent key is an empty string. Of the methods, only Run accepts a collection.
func OpenText(s Stored) *Text {
	t := &Text{stored: s, length: len(s.Body)}
	if s.Type == Chunked {
		t.length = ChunkedLen(s.Body)
	}
	return t
}

// Bytes returns a copy of the whole value.
func (t *Text) Bytes() (value []byte, err error) {
	err = tree.Guard(func() error {
		value = make([]byte, t.length)
		t.copyTo(value, 0)
		return nil
	})
	return value, err
}

// ByteAt returns one byte, which is zero beyond the end.
func (t *Text) ByteAt(offset int) (b byte, err error) {
	err = tree.Guard(func() error {
		b = t.byteAt(offset)
		return nil
	})
	return b, err
}

// Patched returns the head and the changed chunks that a [Chunked] string has after the patches.
func (t *Text) Patched(patches []Patch) (head []byte, changed []tree.Node, err error) {
	length := t.length
	for _, p := range patches {
		length = max(length, p.End())
	}
	err = tree.Guard(func() error {
		chunks := t.patch(patches, length)
		for _, c := range slices.Sorted(maps.Keys(chunks)) {
			changed = append(changed, tree.Node{Number: c.number(), Data: chunks[c]})
		}
		return nil
	})
	return ChunkedHead(length), changed, err
}

func (t *Text) patch(patches []Patch, length int) map[chunk][]byte {
	chunks := map[chunk][]byte{}
	open := func(c chunk, overwritten bool) []byte {
		if chunks[c] == nil {
			chunks[c] = make([]byte, c.end(length)-c.start())
			if c.start() < t.length && !overwritten {
				copy(chunks[c], t.load(c))
			}
		}
		return chunks[c]
	}
	for _, p := range patches {
		for at := p.At; at < p.End(); {
			c := chunkAt(at)
			data := open(c, at == c.start() && p.End() >= c.end(length))
			at += copy(data[at-c.start():], p.Data[at-p.At:])
		}
	}
	for c := chunkAt(t.length); length > t.length && c.start() < length; c++ {
		open(c, false)
	}
	return chunks
}

func (t *Text) size() int { return t.length }

func (t *Text) count(from, to int) (n int) {
	for offset, part := range t.parts(from/8, (to+7)/8) {
		n += spanIn(part, from-8*offset, to-8*offset).count()
	}
	return n
}

func (t *Text) find(from, to int, set bool) int {
	for offset, part := range t.parts(from/8, (to+7)/8) {
		if at := spanIn(part, from-8*offset, to-8*offset).find(set); at >= 0 {
			return 8*offset + at
		}
	}
	return -1
}

func (t *Text) copyTo(zeros []byte, from int) {
	for at, part := range t.parts(from, from+len(zeros)) {
		copy(zeros[at-from:], part)
	}
}

// parts yields the bytes in [from, to) chunk by chunk, each part with its offset.
func (t *Text) parts(from, to int) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for at := from; at < to; {
			c := chunkAt(at)
			if !yield(at, t.load(c)[at-c.start():c.end(to)-c.start()]) {
				return
			}
			at = c.end(to)
		}
	}
}

func (t *Text) byteAt(offset int) byte {
	switch {
	case offset >= t.length:
		return 0
	case t.stored.Type == String:
		return t.stored.Body[offset]
	case t.kept == nil:
		t.kept = map[chunk][]byte{}
	}
	c := chunkAt(offset)
	t.kept[c] = t.load(c)
	return t.kept[c][offset-c.start()]
}

func (t *Text) load(c chunk) []byte {
	if data := t.kept[c]; data != nil {
		return data
	}
	size := c.end(t.length) - c.start()
	t.readBytes += size
	if t.stored.Type == String {
		return c.of(t.stored.Body)
	}
	allow(t.stored.Meter, t.readBytes)
	data, err := t.stored.Nodes.Node(c.number())
	if err == nil && len(data) != size {
		err = fmt.Errorf("%w: chunk %d of a string has %d bytes instead of %d", ErrCorrupt, c, len(data), size)
	}
	if err != nil {
		tree.Abort(err)
	}
	return data
}

func allow(meter Meter, bytes int) {
	if meter == nil {
		return
	}
	if err := meter.Allow(bytes); err != nil {
		tree.Abort(err)
	}
}

// check reads every chunk, and passes its number to visit.
func (t *Text) check(visit func(number uint64)) error {
	for _, number := range ChunkNumbers(t.length) {
		visit(number)
	}
	_, err := t.Bytes()
	return err
}
