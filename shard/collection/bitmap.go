package collection

import (
	"fmt"
	"iter"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// A [Bitmap] is a string of more than MaxValue bytes (C38). No single message can hold such a value, so it
// is a collection for everything but the ops on strings. Garbage, counters, splits and backups thus need no code for it.
//
// Its head has the length, and its tree the [pages]. A dump begins with the length as an empty [Patch], and then has a
// patch for each page. Only its content decides these elements, so two equal bitmaps have equal dumps.
var bitmapLayout = layout{
	size:       func(c *call) uint64 { return 1 + c.tree.Len() },
	keepsEmpty: true,
	dump:       dumpBitmap,
	load:       loadBitmap,
	splices:    bitmapSplices,
	check:      checkBitmap,
}

// MaxBitmap is the length of the longest string, which has 2^32 bits, as in Redis.
const MaxBitmap = 512 << 20

// MaxLongString is the length of the longest string that a Redis command reads or writes whole (C44).
const MaxLongString = 64 << 20

// bitmapLength is the index of the only counter in the head.
const bitmapLength = 0

// BitmapLen returns the length of the string that has this head. It is zero while the bitmap is being loaded.
func BitmapLen(head []byte) int { return int(counterOf(head, bitmapLength)) }

// NewBitmap returns the result of creating a bitmap with a value of more than MaxValue bytes. The result has no reply.
// It calls pause at intervals, and returns an error of that call unchanged.
func NewBitmap(value []byte, pause func() error) (result Result, err error) {
	c := &call{typ: Bitmap}
	if c.tree, err = tree.Open(nil, nil, enlarged(treeLimits)); err != nil {
		return result, err
	}
	defer c.tree.Close()
	err = tree.Guard(func() error {
		all := &pages{tree: c.tree, length: &c.counters[bitmapLength]}
		for step := range slices.Chunk(value, pagesPerPause*PageBytes) {
			all.write(Patch{all.size(), step})
			if err := pause(); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		result.Work = c.work()
		c.commit(&result, false)
	}
	return result, err
}

// NeedsBitmaps reports whether a valid op needs past.Bitmaps.
func (op *Op) NeedsBitmaps() bool {
	if op.Code == Load {
		return parsePieceHeader(&decoder{rest: op.Arg(0)}).Type == Bitmap
	}
	read, written := op.reach()
	return (op.Code.OnString() && op.Code > ApplyPatches) || max(read, written) > MaxValue
}

// EditsText reports whether [Text.Run] executes an op on strings, given the type of its key. Otherwise the key holds a
// bitmap, or the op makes one of it.
func (op *Op) EditsText(of Type) bool {
	if of.Visible() != String {
		return of != Bitmap
	}
	_, written := op.reach()
	return written <= MaxValue
}

// runOnBitmap executes an op on strings. If the key held a shorter string, the op first copies that into pages.
func (c *call) runOnBitmap(op *Op, s *Stored) error {
	all := &pages{tree: c.tree, length: &c.counters[bitmapLength]}
	c.text, c.typ, c.budget = all, Bitmap, s.Meter
	if s.Exists && s.Type != Bitmap {
		shorter := OpenText(*s)
		for at, part := range shorter.parts(0, shorter.length) {
			all.write(Patch{at, part})
		}
	}
	if s.Edit != nil {
		all.writeDraft(s.Edit)
	}
	if err := table[op.Code].run(c, op); err != nil {
		return err
	}
	for _, p := range c.patches {
		if all.write(p); all.writtenBytes > maxRewrittenBytes {
			return tooLarge(redislimit.Work, "the command would rewrite more than %d bytes of the string; nothing was changed: change fewer places at once",
				maxRewrittenBytes)
		}
	}
	return nil
}

// Element returns the patch as an element of a bitmap.
func (p Patch) Element() Element { return Element{strconv.AppendInt(nil, int64(p.At), 10), p.Data} }

// Patch is the inverse of [Patch.Element]. It returns false for any other element.
func (e Element) Patch() (Patch, bool) {
	if len(e) != 2 {
		return Patch{}, false
	}
	at, err := strconv.ParseUint(string(e[0]), 10, 32)
	return Patch{int(at), e[1]}, err == nil && int(at) <= MaxBitmap-len(e[1])
}

// Pages yields what a bitmap stores of the patch: its part of each page, without the zeros at both ends.
func (p Patch) Pages() iter.Seq[Patch] {
	return func(yield func(Patch) bool) {
		for part := range p.split() {
			if stored := part.trimmed(); len(stored.Data) > 0 && !yield(stored) {
				return
			}
		}
	}
}

func dumpBitmap(c *call, from uint64, add func(Element) bool) {
	if from == 0 && !add(Patch{At: int(c.counters[bitmapLength])}.Element()) {
		return
	}
	for e := range c.tree.Ascend(max(from, 1)-1, c.tree.Len()) {
		if p := pageOf(e); !add(Patch{p.at, p.data()}.Element()) {
			return
		}
	}
}

var errNoLength = invalid("a bitmap must begin with its length, which is above %d and at most %d", MaxValue, MaxBitmap)

func loadBitmap(c *call, e Element) error {
	p, ok := e.Patch()
	length := &c.counters[bitmapLength]
	if *length == 0 {
		if !ok || p.At <= MaxValue || len(p.Data) > 0 {
			return errNoLength
		}
		*length = uint64(p.At)
		return nil
	}
	rank, taken := c.tree.Rank(pageKey(p.At))
	if !ok || !isPage(p, int(*length)) || taken || rank < c.tree.Len() {
		return invalid("an element of a bitmap must lie within a further page of %d bytes, and neither begin nor end with a zero", PageBytes)
	}
	c.tree.Put(pageKey(p.At), encodePage(p))
	return nil
}

func isPage(p Patch, length int) bool {
	return len(p.Data) > 0 && len(p.trimmed().Data) == len(p.Data) && p.At%PageBytes+len(p.Data) <= PageBytes && p.End() <= length
}

// bitmapSplices makes room for the length, which it always reports as changed.
func bitmapSplices(all []tree.Splice, _ header, _ uint64) []tree.Splice {
	for i := range all {
		all[i].At++
	}
	return append(all, tree.Splice{Removed: 1, Inserted: 1})
}

func checkBitmap(c *call) error {
	length := int(c.counters[bitmapLength])
	if length <= MaxValue || length > MaxBitmap {
		return fmt.Errorf("%w: a bitmap has %d bytes", ErrCorrupt, length)
	}
	for e := range c.tree.Ascend(0, c.tree.Len()) {
		p := pageOf(e)
		if stored := (Patch{p.at, p.data()}); !isPage(stored, length) || onesIn(stored.Data) != p.ones {
			return fmt.Errorf("%w: the page at byte %d of a bitmap is malformed", ErrCorrupt, p.at)
		}
	}
	return nil
}
