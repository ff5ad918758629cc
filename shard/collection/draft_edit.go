package collection

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// draftedEdit is the [Draft] of an op that writes one large patch to a bitmap.
//
// The pages that the patch covers whole do not depend on what the bitmap holds. The draft stores them as value nodes,
// and the op later only puts their numbers into the leaves, which are a thirtieth of their size. The draft thus shares
// no node with the bitmap, and changes no counter, because a value counts in its leaf.
//
// Its encoding is that of the op up to the patch's data, followed by the parts. A part has its length, a word, and the
// number and size of a node.
type draftedEdit struct {
	// op has no Args.
	op Op
	// startBytes is the size of the encoded op without the patch's data, and length is the size of that data.
	startBytes, length int
	rest               []byte
}

// draftedPart is a patch's part of one page. If it covers the page, the value is the encoded page, or empty for zeros.
// Otherwise the value's Prefix has the bytes of the part.
type draftedPart struct {
	at, length int
	value      tree.Detached
}

// IsLargeEdit reports whether an encoded op is worth an [EditDraft].
func IsLargeEdit(encoded []byte) bool {
	edit, ok := parseDraftedEdit(encoded)
	return ok && edit.length >= MinDraftBytes && edit.end() > MaxValue && len(edit.rest) == edit.length
}

// parseDraftedEdit also accepts the start of an encoded op, whose data is then in the field "rest".
func parseDraftedEdit(b []byte) (edit draftedEdit, ok bool) {
	if code := CodeOf(b); code != Append && code != SetRange && code != ApplyPatches {
		return edit, false
	}
	d := decoder{rest: b}
	op := d.opBeforeArgs()
	args, length := d.number(), d.number()
	if d.failed || len(op.Ints) != 1 || args != 1 || length > MaxOp || op.Ints[0] < 0 || op.Ints[0] > int64(MaxBitmap-length) {
		return edit, false
	}
	return draftedEdit{op: op, startBytes: len(b) - len(d.rest), length: int(length), rest: d.rest}, true
}

func (e *draftedEdit) at() int { return int(e.op.Int(0)) }

func (e *draftedEdit) end() int { return e.at() + e.length }

func (d *Draft) appendPages(data []byte, number func() uint64) (result Result, err error) {
	head, received := d.Head, d.Bytes
	if received == 0 {
		first, _ := parseDraftedEdit(data) // a failure leaves the head empty, which is refused below
		head, received, data = data[:first.startBytes], first.startBytes, first.rest
	}
	edit, ok := parseDraftedEdit(head)
	done := received - edit.startBytes
	if !ok || done+len(data) > edit.length {
		return refused(errNoDraft, 0)
	}
	result.Body = slices.Clone(head)
	for part := range (Patch{edit.at() + done, data}).split() {
		value := tree.Detached{Prefix: part.Data}
		if len(part.Data) == PageBytes {
			page := encodeWholePage(part)
			if value = tree.Detach(page, number); value.Number != 0 {
				result.Written = append(result.Written, tree.Node{Number: value.Number, Data: page})
			}
		}
		result.Body = appendWord(binary.AppendUvarint(result.Body, uint64(len(part.Data))), value.Prefix)
		result.Body = binary.AppendUvarint(binary.AppendUvarint(result.Body, value.Number), uint64(value.Size))
	}
	return result, nil
}

func encodeWholePage(p Patch) []byte {
	if stored := p.trimmed(); len(stored.Data) > 0 {
		return encodePage(stored)
	}
	return nil
}

func (d *Draft) parts() iter.Seq[draftedPart] {
	return func(yield func(draftedPart) bool) {
		edit, _ := parseDraftedEdit(d.Head) // Append has checked it
		for at, parts := edit.at(), (decoder{rest: edit.rest}); len(parts.rest) > 0; {
			part := draftedPart{at: at, length: int(parts.number())}
			part.value.Prefix = parts.word()
			part.value.Number = parts.number()
			part.value.Size = int(parts.number())
			if !yield(part) {
				return
			}
			at += part.length
		}
	}
}

func (d *Draft) pageNumbers() (numbers []uint64) {
	for part := range d.parts() {
		if part.value.Number != 0 {
			numbers = append(numbers, part.value.Number)
		}
	}
	return numbers
}

// ShortOp returns the op of an edit, with an empty patch at the end of the real one. That has the same reach and reply.
func (d *Draft) ShortOp() []byte {
	edit, _ := parseDraftedEdit(d.Head) // Append has checked it
	edit.op.Ints, edit.op.Args = []int64{int64(edit.end())}, [][]byte{nil}
	return AppendOp(nil, &edit.op)
}

// WholeOp returns the op of an edit as it was sent, for which it reads all nodes of the draft.
func (d *Draft) WholeOp(nodes Nodes) (_ []byte, err error) {
	edit, _ := parseDraftedEdit(d.Head) // Append has checked it
	data := make([]byte, edit.length)
	for part := range d.parts() {
		to, value := data[part.at-edit.at():][:part.length], part.value.Prefix
		if part.value.Number != 0 {
			if value, err = nodes.Node(part.value.Number); err != nil {
				return nil, err
			}
			if len(value) != part.value.Size {
				return nil, fmt.Errorf("%w: the page at byte %d of a draft has %d bytes", ErrCorrupt, part.at, len(value))
			}
		}
		if part.length == PageBytes && len(value) > 0 {
			to, value = to[binary.BigEndian.Uint16(value):], value[pageHeaderBytes:]
		}
		copy(to, value)
	}
	edit.op.Args = [][]byte{data}
	return AppendOp(nil, &edit.op), nil
}

// writeDraft is like write, for the patch of an edit. It leaves the length to the [Draft.ShortOp].
func (b *pages) writeDraft(d *Draft) {
	for part := range d.parts() {
		switch {
		case part.length < PageBytes:
			b.write(Patch{part.at, part.value.Prefix})
		case len(part.value.Prefix) == 0:
			b.tree.Delete(pageKey(part.at))
		default:
			b.tree.PutDetached(pageKey(part.at), part.value)
		}
	}
}

// deferFreedValues turns the pages that an edit has replaced into garbage, because deleting them takes as long as
// writing them.
func deferFreedValues(changes *tree.Changes) {
	for _, number := range changes.Freed {
		if tree.IsValue(number) {
			changes.Garbage = append(changes.Garbage, number)
		}
	}
	changes.Freed = slices.DeleteFunc(changes.Freed, tree.IsValue)
}
