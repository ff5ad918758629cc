package collection

import (
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// An op on a large collection can report which elements it has changed, so that a backup needs to read only those
// (B10). A backup identifies elements by their positions in the output of the op Dump. But the B+tree that stores the
// collection records each change by its position in the tree (tree.Splice). This file converts tree positions to Dump
// positions.

// An op can report which elements of a collection it has changed, as an edit.Edit. maxEditBytes bounds the encoded
// size of that report. It is enough for about 60,000 scattered changes. Changing the limit needs a new feature level.
const maxEditBytes = 256 << 10

// HasEdits reports whether ops on this collection report which elements they change. If not, a backup must read the
// whole collection.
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
		// An edit names the changed elements by their positions, which does not work for a hash with expiring fields.
		// A standby cluster that replays the edit removes expired fields by its own clock. So its fields may be at
		// other positions.
		return false
	}
	if c.typ == Hash || c.typ == Set {
		// An edit names the changed elements by their positions in the B+tree. A backup applies those positions to
		// the output of Dump, so both must have the same order. That holds only for a large hash or set: Dump lists a
		// small one in insertion order.
		return c.loadedSoFar == 0 && c.tree.Len() > maxOrderedDump
	}
	return c.loadedSoFar == 0 && c.tree.HasNodes()
}

// encodeEdit returns the positions of the elements that the op has changed, as an encoded edit.Edit. It returns nil
// if this collection's changes cannot be described by position, or if the encoding is too large. The argument is the
// number of entries in the collection's B+tree before the op.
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

// sortedSetSplices converts the positions of changes (splices) in a sorted set's B+tree to positions in the output of
// Dump. The first half of the tree holds the members for lookup by name, and the second half holds them again, sorted
// by score. Dump lists only the second half, so changes to the first half are dropped.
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

// streamSplices converts the positions of changes (splices) in a stream's B+tree to positions in the output of Dump.
// The two differ in these ways:
//   - A dump begins with an extra element for the stream's counters. That element is always reported as changed.
//   - A dump omits the keys with ownedTag, which index the pending entries by consumer. Changes to these keys are
//     dropped.
//
// If Splice.Key is empty, the tag is unknown, and the change is kept. Keeping a change to an ownedTag key is
// harmless, because its position lies beyond the end of the dump.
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
