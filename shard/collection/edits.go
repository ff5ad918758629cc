package collection

import (
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// An op on a large collection can say which of its elements it has changed, by their ranks in a dump (B10).
// The tree lists its splices, and the type translates those from entries to elements.

// maxEditBytes bounds the edit of one op: some 60,000 scattered elements. Changing it needs a new feature level.
const maxEditBytes = 256 << 10

// HasEdits reports whether ops on a collection yield edits. A backup reads any other one whole.
func HasEdits(t Type, body []byte) bool {
	c, err := inspect(Stored{Type: t, Body: body})
	if err != nil {
		return false
	}
	defer c.tree.Close()
	return c.hasEdits()
}

func (c *call) hasEdits() bool {
	if c.expiryEntries() > 0 {
		return false // a standby reaps by its own time, so its ranks may differ
	}
	if c.typ == Hash || c.typ == Set {
		return c.loadedSoFar == 0 && c.tree.Len() > maxOrderedDump // a smaller one is not dumped by rank
	}
	return c.loadedSoFar == 0 && c.tree.HasNodes()
}

// encodeEdit returns nil if the op has no edit. entriesBefore is the length that the tree had.
func (c *call) encodeEdit(entriesBefore uint64) []byte {
	if !c.hasEdits() {
		return nil
	}
	splices := c.tree.Splices()
	if translate := layouts[c.typ].splices; translate != nil {
		splices = translate(splices, entriesBefore)
	}
	var all edit.Series
	for _, s := range splices {
		all.Add(edit.Splice(s.At, s.Removed, s.Inserted))
	}
	encoded := all.Edit().Append([]byte{})
	if len(encoded) > maxEditBytes {
		return nil
	}
	return encoded
}

// sortedSetSplices translates the changes of a sorted set's tree to ranks in its dump. It keeps only the changes
// of the index by score, which follows the index by name in the tree.
func sortedSetSplices(all []tree.Splice, entriesBefore uint64) []tree.Splice {
	names, kept := entriesBefore/2, all[:0]
	for _, s := range all {
		if s.At < names || len(s.Key) > 0 && s.Key[0] == byName[0] {
			names = names + s.Inserted - s.Removed
			continue
		}
		s.At -= names
		kept = append(kept, s)
	}
	return kept
}

// streamSplices translates the changes of a stream's tree to ranks in its dump. The dump begins with an element
// for the counters, which always counts as replaced. The index of pending entries is not dumped. It lies after
// all elements, so a removal from it that names no key is harmless.
func streamSplices(all []tree.Splice, _ uint64) []tree.Splice {
	kept := all[:0]
	for _, s := range all {
		if len(s.Key) == 0 || s.Key[0] != ownedTag {
			s.At++
			kept = append(kept, s)
		}
	}
	return append(kept, tree.Splice{Removed: 1, Inserted: 1})
}
