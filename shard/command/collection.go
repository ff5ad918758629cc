package command

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/collection"
)

// Heads says how a Read reports a key that holds a collection.
type Heads uint8

const (
	// RefuseHeads fails the read if it asks for the value.
	RefuseHeads Heads = iota
	// OmitHeads reports the type and no value.
	OmitHeads
	// ReturnHeads returns the collection's head, which is the record under its key, as the value.
	ReturnHeads
)

// checkOp validates a Collection or CollectionRead command, but does not parse its op. An error here would make the
// whole log entry malformed. The evaluator checks the op instead, and refuses only that command (C5).
func (c *Command) checkOp() error {
	switch {
	case len(c.Value) > collection.MaxOp:
		return tooLarge("operation on a collection", len(c.Value), collection.MaxOp)
	case c.ReturnPrevious || c.Condition.Guard == IfValue:
		return errors.New("a collection has no value to return or to compare")
	}
	return CheckKey(c.Key)
}

// yieldSource yields the source key of a rename, for Accesses. It returns false if the iteration should stop.
func (c *Command) yieldSource(yield func(key []byte, changes bool) bool) bool {
	if c.Kind != Collection {
		return true
	}
	source := collection.SourceOf(c.Value)
	return len(source) == 0 || yield(source, true)
}

func (c *Command) checkReclaim() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return errors.New("reclaiming takes no key, condition or session, and returns nothing")
	}
	if len(c.Value) == 0 || len(c.Value) > maxReclaimBytes {
		return fmt.Errorf("reclaiming takes the keys of 1 to %d garbage records", MaxReclaim)
	}
	return nil
}

// HasOps reports whether a command is of the kind Collection, or contains such a command in its batch or in the
// chosen branch. The argument chooses the else branch if true. For a TxnDecide, the transaction's parts in other
// shards count too.
func (c *Command) HasOps(otherwise bool) bool {
	writes := c.Writes
	if c.Kind.HasBranches() {
		writes = c.Branch(otherwise)
	}
	for i := range writes {
		if writes[i].Kind == Collection {
			return true
		}
	}
	return c.Kind == Collection || c.Step != nil && c.Step.OthersOf(otherwise).HasOps
}
