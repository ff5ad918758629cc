package optimistic

import (
	"bytes"
	"cmp"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/effect"
)

// A job gets a large string as a head, and fetches its chunks like the nodes of a collection. It commits all its edits
// of the string as one op, so watches see one change, as they do for a small string (C33).

const (
	// After maxChunkConflicts a round reads whole strings. One read cannot be overtaken, so a script that only reads
	// ends however often the string is written.
	maxChunkConflicts = 2
	// patchOverhead bounds the memory of a patch, and its size in a commit, without its data.
	patchOverhead = 48
)

// Each patch copies a chunk. A job that has made a patch for each bytesPerPatch of a string edits it in place instead.
var bytesPerPatch = threshold.Size{Normal: 2 << 10, Tiny: 3}

var checksumOfOK = func() uint64 {
	var b collection.Builder
	b.OK()
	return b.Reply().Checksum()
}()

// storePatched stores a key's state after an edit of its chunked string.
func (s *records) storePatched(e entry, c *effect.Change) error {
	s.tx.nodes.apply(e.treeID(), &tree.Changes{Written: c.String.Chunks}, s.tx.savepoint.nodes)
	s.changedBy = max(s.changedBy, boundedOps)
	op := sentOp{checksum: checksumOfOK}
	if len(e.ops) > 0 {
		op = e.ops[0]
	} else {
		e.opBytes = len(e.key)
	}
	for _, p := range c.String.Patches {
		op.patches = append(op.patches, collection.Patch{At: p.At, Data: bytes.Clone(p.Data)})
		op.work += len(p.Data)
		e.opBytes += patchOverhead + len(p.Data)
	}
	if length := c.Record.Len(); op.work < length && len(op.patches)*bytesPerPatch.Get() < length {
		e.value, e.ops = c.Record.Value, []sentOp{op} // a new slice, because the undo log holds the old one
		return s.tx.store(e)
	}
	whole, err := c.Record.Assemble(s.Nodes(e.key, &c.Record, effect.AllChunks))
	if err != nil {
		return err
	}
	c.Record = whole
	return s.tx.store(s.changed(e, c))
}

// putByOp records the string that the job has put as an op, because further ops follow that need it (C38). The commit
// deletes the key before them, so it must set the expiry again.
func (e *entry) putByOp() {
	put := collection.PatchOp([]collection.Patch{{Data: e.value}})
	e.ops = []sentOp{{encoded: collection.AppendOp(nil, &put), checksum: checksumOfOK, work: len(e.value)}}
	e.opBytes = len(e.key) + len(e.ops[0].encoded)
	if e.expiryMs != 0 {
		e.setExpiry(cmp.Or(e.newExpiry, expiryAt(e.expiryMs)))
	}
}

// bytes returns the encoded op.
func (o *sentOp) bytes() []byte {
	if o.patches == nil {
		return o.encoded
	}
	op := collection.PatchOp(o.patches)
	return collection.AppendOp(nil, &op)
}

// HasHead reports whether a key that the job has used holds a collection or a chunked string.
func (tx *Tx) HasHead(key []byte) bool { return tx.entries[string(key)].typ != collection.String }
