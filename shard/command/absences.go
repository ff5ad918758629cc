package command

import (
	"bytes"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/shard/partition"
)

// MaxAbsences is the number of absent keys that one connection may watch (X63).
const MaxAbsences = 4096

// Absences yields the comparisons of a transaction that have a [Condition.Absence].
func (c *Command) Absences() iter.Seq[*Command] {
	return func(yield func(*Command) bool) {
		parts := c.Writes
		if c.Watched != nil {
			parts = *c.Watched
		}
		for i := 0; i < len(parts) && parts[i].Kind.IsComparison(); i++ {
			if parts[i].Condition.Absence != 0 && !yield(&parts[i]) {
				return
			}
		}
	}
}

// Falsify makes a transaction fail at one of its [Command.Absences].
func (c *Command) Falsify(compare *Command) {
	compare.Condition = Condition{Guard: IfVersion} // no key has version zero
	if c.Kind == TxnPiece {
		c.Number = maxPieces - 1 // a piece that continues no upload fails like a comparison
	}
}

// MayCreate reports whether applying the command may create a key. isLocked says whether a prepared transaction
// writes that key.
func (c *Command) MayCreate(key []byte, isLocked bool) bool {
	switch c.Kind {
	case TxnFinish:
		return isLocked
	case TxnPiece:
		return c.Piece().Last && partition.Of(c.Key) == partition.Of(key)
	case Delete, Expire:
		return false
	default:
	}
	if c.Kind.IsWrite() {
		return bytes.Equal(c.Key, key)
	}
	writes := c.Writes
	// Without this, the transactions that have lost a race for a key could keep failing all later ones.
	if c.Kind.HasBranches() && c.neverHolds() {
		writes = c.Branch(true)
	}
	for i := range writes {
		if writes[i].MayCreate(key, isLocked) {
			return true
		}
	}
	return false
}

func (c *Command) neverHolds() bool {
	compares, _, _ := c.Parts()
	return slices.ContainsFunc(compares, func(compare Command) bool {
		return compare.Kind == Compare && compare.Condition.Guard == IfVersion && compare.Condition.Version == 0
	})
}
