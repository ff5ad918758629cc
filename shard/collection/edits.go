package collection

import (
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// An op on a large collection can report which elements it has changed, by their positions in a dump (B10). The tree
// lists the changes to its entries (tree.Splice), and each collection type translates those to positions of elements.

// maxEditBytes bounds the encoded edit.Edit of one op, and is enough for about 60,000 scattered elements. Changing
// the limit needs a new feature level.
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
		return false // A standby cluster removes expired fields by its own clock, so its elements may have other positions.
	}
	if c.typ == Hash || c.typ == Set {
		// A collection with at most maxOrderedDump entries is not dumped in the order of its tree.
		return c.loadedSoFar == 0 && c.tree.Len() > maxOrderedDump
	}
	return c.loadedSoFar == 0 && c.tree.HasNodes()
}

// encodeEdit returns the encoded edit.Edit of the op, or nil if the op has none. The argument is the number of
// entries that the tree had before the op.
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

// streamSplices translates the changes of a stream's tree to ranks in the stream's dump. The dump begins with an
// element for the counters, which always counts as replaced.
//
// The index of pending entries is not dumped, so changes to it are dropped. A change without a key cannot be
// recognized, and is kept. That is harmless, because the index lies after all dumped elements.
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
