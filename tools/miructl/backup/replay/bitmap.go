package replay

import (
	"github.com/miruvor/miruvor/shard/collection"
)

// bitmapOps clears the removed pages and writes the inserted ones. It does both for a page in one op, so that no reader
// misses a bit that stays set. The first element is an empty patch at the end of the string, which extends it.
func (c Change) bitmapOps(removed []collection.Element) ([]collection.Op, error) {
	cleared, ok := patchesOf(removed)
	written, alsoOK := patchesOf(c.Inserted)
	if !ok || !alsoOK {
		return nil, ErrRewrite
	}
	var ops opList
	if len(written) > 0 && len(written[0].Data) == 0 {
		ops.patch(written[0])
		written = written[1:]
	}
	for _, old := range cleared {
		if len(old.Data) == 0 {
			continue
		}
		page := old.At / collection.PageBytes
		for ; len(written) > 0 && written[0].At/collection.PageBytes < page; written = written[1:] {
			ops.patch(written[0])
		}
		zeros := collection.Patch{At: old.At, Data: make([]byte, len(old.Data))}
		if len(written) == 0 || written[0].At/collection.PageBytes > page {
			ops.patch(zeros)
			continue
		}
		ops.patch(zeros, written[0])
		written = written[1:]
	}
	for _, p := range written {
		ops.patch(p)
	}
	return ops.all, nil
}

func patchesOf(elements []collection.Element) (patches []collection.Patch, ok bool) {
	for _, e := range elements {
		p, ok := e.Patch()
		if !ok {
			return nil, false
		}
		patches = append(patches, p)
	}
	return patches, true
}

func (l *opList) patch(together ...collection.Patch) {
	more := collection.PatchOp(together)
	op := l.extend(more.Code, more.Args...)
	op.Ints = append(op.Ints, more.Ints...)
}
