package optimistic

import (
	"bytes"
	"cmp"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/effect"
)

// A job commits its edits of a string as one op of patches, unless the whole value is about as small. Watches see one
// change in both cases (C33).
//
// The job gets a large string as a head, and fetches its chunks like the nodes of a collection. It holds any other
// string whole, with the zeros that an edit has added, and edits it in place.

const (
	// After maxChunkConflicts a round reads whole strings. One read cannot be overtaken, so a script that only reads
	// ends however often the string is written.
	maxChunkConflicts = 2
	// patchOverhead bounds the memory of a patch, and its size in a commit, without its data.
	patchOverhead = 48
	// minSavedBytes is how much patches must save, because a commit with ops has no cheap forms such as commitAsPut. An op
	// also counts more often towards command.MaxWideOps than a put, but strings of this size reach MaxLargeBytes earlier.
	minSavedBytes = 4 << 10
)

// Each patch copies a chunk. A job that has made a patch for each bytesPerPatch of a string edits it in place instead.
var bytesPerPatch = threshold.Size{Normal: 2 << 10, Tiny: 3}

var checksumOfOK = func() uint64 {
	var b collection.Builder
	b.OK()
	return b.Reply().Checksum()
}()

// storeEdited stores a key's state after an edit of its string.
func (s *records) storeEdited(e entry, c *effect.Change) (err error) {
	length, patches := c.Record.Len(), c.String.Patches
	count, data := e.sizeOfPatches(patches)
	if c.Record.IsChunked() {
		s.tx.nodes.apply(e.treeID(), &tree.Changes{Written: c.String.Chunks}, s.tx.savepoint.nodes)
		s.changedBy = max(s.changedBy, boundedOps)
		if data < length && count*bytesPerPatch.Get() < length {
			op := e.addPatches(patches)
			for _, chunk := range c.String.Chunks {
				op.work = min(length, op.work+len(chunk.Data))
			}
			e.value = c.Record.Value
			return s.tx.store(e)
		}
		if c.Record, err = c.Record.Assemble(s.Nodes(e.key, &c.Record, effect.AllChunks)); err != nil {
			return err
		}
	}
	if data+count*patchOverhead+minSavedBytes > length {
		return s.tx.store(s.changed(e, c))
	}
	op := e.addPatches(patches)
	// The shard copies the string once, however often the job has edited it.
	s.tx.commitCost.work += max(0, length-op.work)
	op.work = length
	e.exists, e.typ, e.value, e.ownsValue = true, collection.String, c.Record.Value, true
	return s.tx.store(e)
}

// hasUnsentValue reports whether the job has a string that the commit would put whole.
func (e *entry) hasUnsentValue() bool { return e.exists && e.newValue && len(e.ops) == 0 }

// sizeOfPatches returns the number and the bytes of the patches that the key would have after addPatches.
func (e *entry) sizeOfPatches(more []collection.Patch) (count, data int) {
	switch {
	case e.hasUnsentValue():
		count, data = 1, len(e.value)
	case e.exists && len(e.ops) > 0:
		count = len(e.ops[0].patches)
		data = e.opBytes - len(e.key) - count*patchOverhead
	}
	for _, p := range more {
		data += len(p.Data)
	}
	return count + len(more), data
}

// addPatches adds to the op that commits the job's edits, and returns that op. The entry must still have the old value.
func (e *entry) addPatches(patches []collection.Patch) *sentOp {
	switch {
	case e.hasUnsentValue():
		e.putByOp()
	case !e.exists && !e.change.empty(): // the job has deleted the key, or emptied its collection
		e.change = change{newValue: true}
	}
	op := sentOp{checksum: checksumOfOK}
	if len(e.ops) > 0 {
		op = e.ops[0]
	} else {
		e.opBytes = len(e.key)
	}
	for _, p := range patches {
		op.patches = append(op.patches, collection.Patch{At: p.At, Data: bytes.Clone(p.Data)})
		e.opBytes += patchOverhead + len(p.Data)
	}
	e.ops = []sentOp{op} // a new slice, because the undo log holds the old one
	return &e.ops[0]
}

// putByOp records the job's unsent value as a patch, because ops follow that need it. Edits never shorten a string, so
// the patch covers the stored one. If the job has replaced that, the commit deletes it first, and must set the expiry again.
func (e *entry) putByOp() {
	e.ops, e.opBytes = nil, 0
	for at := 0; at == 0 || at < len(e.value); at += MaxCommitBytes { // a long string needs several ops
		part := bytes.Clone(e.value[at:min(at+MaxCommitBytes, len(e.value))])
		e.ops = append(e.ops, sentOp{patches: []collection.Patch{{At: at, Data: part}}, checksum: checksumOfOK, work: len(part)})
		e.opBytes += len(e.key) + patchOverhead + len(part)
	}
	switch {
	case e.onlyEdited:
		e.newValue = false
	case e.expiryMs != 0:
		e.setExpiry(cmp.Or(e.newExpiry, expiryAt(e.expiryMs)))
	default:
		e.expiry = nil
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
