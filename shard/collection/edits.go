package collection

import (
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// An op on a large collection can report which elements it has changed, so that a backup needs to read only those
// (B10). The collection's B+tree reports each change by its position in the tree (tree.Splice). A backup needs the
// position in a dump. This file converts the first kind of position to the second.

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
		// Changes to a hash with expiring fields cannot be described by position. A cluster that replays the changes
		// from a backup expires fields by its own clock. The same field could thus have different positions in the
		// two clusters.
		return false
	}
	if c.typ == Hash || c.typ == Set {
		// Changes can be described by position only if a dump lists the elements in the B+tree's order. A small hash
		// or set does not qualify, because it is dumped in insertion order.
		return c.loadedSoFar == 0 && c.tree.Len() > maxOrderedDump
	}
	return c.loadedSoFar == 0 && c.tree.HasNodes()
}

// encodeEdit returns the positions of the elements that the op has changed, as an encoded edit.Edit. It returns nil
// if this collection's changes cannot be described by position, or if the encoding is too large. The arguments are the
// header and the number of entries in the collection's B+tree before the op.
func (c *call) encodeEdit(before header, entriesBefore uint64) []byte {
	if !c.hasEdits() {
		return nil
	}
	splices := c.tree.Splices()
	if translate := layouts[c.typ].splices; translate != nil {
		splices = translate(splices, before, entriesBefore)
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

// sortedSetSplices converts splices of a sorted set from positions in its B+tree to positions in a dump of its
// elements. The tree holds each member twice: first by name, and then by score. A dump lists only the second index, so
// changes to the first are dropped.
func sortedSetSplices(all []tree.Splice, before header, entriesBefore uint64) []tree.Splice {
	names, kept := (entriesBefore+before.counters[staleNames])/2, all[:0]
	for _, s := range all {
		if s.At < names || (len(s.Key) > 0 && s.Key[0] == byName[0]) {
			names = names + s.Inserted - s.Removed
			continue
		}
		s.At -= names
		kept = append(kept, s)
	}
	return kept
}

// streamSplices converts splices of a stream from positions in its B+tree to positions in a dump of its elements. There
// are two differences:
//   - A dump begins with an extra element for the stream's counters. That element is always reported as changed.
//   - The tree ends with an internal index (the keys with ownedTag), which a dump omits. Changes to that index are
//     dropped.
//
// A splice without a Key is kept, although it may belong to the index. That is harmless, because its position would
// then lie beyond the end of the dump.
func streamSplices(all []tree.Splice, _ header, _ uint64) []tree.Splice {
	kept := all[:0]
	for _, s := range all {
		if len(s.Key) == 0 || s.Key[0] != ownedTag {
			s.At++
			kept = append(kept, s)
		}
	}
	return append(kept, tree.Splice{Removed: 1, Inserted: 1})
}
