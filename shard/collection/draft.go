package collection

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Draft is the value of a large write, which the pieces of its commit turn into nodes before any key leads to them
// (C45). The write then only links those nodes, so no log entry has to process the whole value.
type Draft struct {
	Form DraftForm
	// ID is a result of [DraftID]. Owner is the collection under which the nodes are stored. The two are equal, except
	// for an edit of a bitmap that already has an ID.
	ID, Owner uint64
	// Bytes is how much of the value has arrived.
	Bytes int
	// Head is the head of the string, or an encoded [draftedEdit].
	Head []byte
	// NodeBytes is the sum of [NodeBytes] over the nodes.
	NodeBytes uint64
}

// DraftForm says what a [Draft] is for. Its values are part of the log, of the stored format and of kvpb.
type DraftForm uint8

const (
	// NoDraft marks a value that is only written with its transaction.
	NoDraft DraftForm = iota
	// BitmapDraft is the [Bitmap] for a put of a long string.
	BitmapDraft
	// ChunksDraft is the [Chunked] string for a put of a shorter one.
	ChunksDraft
	// EditDraft has the pages for an op that writes one large patch. They go to the bitmap that the key holds, if any.
	EditDraft
	// NewEditDraft is an EditDraft for a key that the transaction deletes first.
	NewEditDraft
	// NextEditDraft is an EditDraft for the same key as the previous draft.
	NextEditDraft
)

// IsValid reports whether this release knows the form.
func (f DraftForm) IsValid() bool { return f <= NextEditDraft }

// IsEdit reports whether the draft's value is an encoded op.
func (f DraftForm) IsEdit() bool { return f >= EditDraft }

// MinDraftBytes is the size from which a value gets a draft. Each draft costs two further log entries, which the router
// sends one after the other, so drafts for smaller values would make a large commit slow.
const MinDraftBytes = 512 << 10

const (
	// draftBit is in no version, so the ID of a draft differs from that of any other collection.
	draftBit = 1 << 63
	// positionBits holds the position of any command, or of any page, in its log entry.
	positionBits = 20
)

// DraftID returns the ID of the [Draft] that the command at this position of a log entry begins.
func DraftID(index uint64, position uint32) uint64 {
	return draftBit | index<<positionBits | uint64(position)
}

// IsDraftID reports whether the collection with this ID has begun as a [Draft].
func IsDraftID(id uint64) bool { return id&draftBit != 0 }

// PageNumber returns the node number for the page of an edit at this position of a log entry. The bitmap can be written
// meanwhile, so the number must not come from its tree.
func PageNumber(index uint64, position uint32) uint64 {
	return tree.DetachedNumber(index<<positionBits | uint64(position))
}

// Append returns the new Head as Result.Body, and the nodes to store, after further bytes of the value. It refuses bytes
// that do not fit the form, and does not change d. Each call of number must return a new [PageNumber].
func (d *Draft) Append(nodes Nodes, data []byte, number func() uint64) (Result, error) {
	switch {
	case d.Form.IsEdit():
		return d.appendPages(data, number)
	case d.Form == ChunksDraft:
		return d.appendChunks(nodes, data)
	}
	return d.appendToBitmap(nodes, data)
}

func (d *Draft) appendChunks(nodes Nodes, data []byte) (result Result, err error) {
	if len(data) == 0 || d.Bytes+len(data) > MaxValue {
		return refused(errNoDraft, 0)
	}
	result.Body, result.Written, err = OpenText(Stored{Type: Chunked, Body: d.Head, Nodes: nodes}).Patched([]Patch{{d.Bytes, data}})
	return result, err
}

func (d *Draft) appendToBitmap(nodes Nodes, data []byte) (result Result, err error) {
	c := &call{typ: Bitmap, exists: d.Head != nil}
	if c.exists {
		err = c.open(d.Head, nodes, &treeLimits)
	} else {
		c.tree, err = tree.Open(nil, nil, &treeLimits)
	}
	if err != nil {
		return result, err
	}
	defer c.tree.Close()
	err = tree.Guard(func() error {
		all := &pages{tree: c.tree, length: &c.counters[bitmapLength]}
		all.write(Patch{all.size(), data})
		return nil
	})
	if err == nil {
		result.Work = c.work()
		c.commit(&result, c.exists)
	}
	return result, err
}

var errNoDraft = invalid("the bytes do not continue their draft")

// IsUsable reports whether the bytes that have arrived are a whole value of the draft's form.
func (d *Draft) IsUsable() bool {
	switch {
	case d.Form.IsEdit():
		edit, _ := parseDraftedEdit(d.Head) // Append has checked it
		return d.Bytes == edit.startBytes+edit.length
	case d.Form == ChunksDraft:
		return WorthChunks(d.Bytes, level.Newest)
	}
	return d.Bytes > MaxValue && d.Bytes <= MaxLongString
}

// Children returns the numbers of the nodes from which all nodes of the draft can be reached.
func (d *Draft) Children() ([]uint64, error) {
	switch {
	case d.Form.IsEdit():
		return d.pageNumbers(), nil
	case d.Form == ChunksDraft:
		return ChunkNumbers(d.Bytes), nil
	}
	return Children(d.Head)
}
