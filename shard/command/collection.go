package command

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection"
)

// Heads says what a Read command does if its key holds a collection instead of a string. The record under such a key
// is called the collection's head.
type Heads uint8

const (
	// RefuseHeads makes a Read fail if it asks for a value, but finds a head.
	RefuseHeads Heads = iota
	// OmitHeads makes a Read of a collection return its type, but no value. The collection's head is left out.
	OmitHeads
	// ReturnHeads returns the collection's head as the value.
	ReturnHeads
)

// checkOp validates a Collection or CollectionRead command, but deliberately does not parse the op inside it (C5).
// checkOp runs when a log entry is decoded, where an invalid op would make the whole entry malformed. The op is
// parsed only when it is executed, so that an invalid op fails just one command.
func (c *Command) checkOp() error {
	switch {
	case len(c.Value) > collection.MaxOp:
		return tooLarge(redislimit.Request, "operation on a collection", len(c.Value), collection.MaxOp)
	case c.ReturnPrevious || c.Condition.Guard == IfValue:
		return errors.New("a collection has no value to return or to compare")
	}
	return CheckKey(c.Key)
}

// yieldSource is a helper of the iterator Command.Accesses. If c renames a collection, it yields the old key. It
// returns false if the iteration should stop.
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

// HasOps reports whether the command, or a command nested in it, writes to a collection. For a transaction, it checks
// only one branch. Pass false for the "then" branch, or true for the "else" branch. For a TxnDecide, writes in the
// transaction's other shards count too.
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
	return c.Kind == Collection || (c.Step != nil && c.Step.OthersOf(otherwise).HasOps)
}

// Offset returns the length to which the command pads a shorter string with zeros.
func (c *Command) Offset() int {
	if c.Kind == Collection {
		return collection.PaddedLength(c.Value)
	}
	return int(c.Kind.Offset(c.Number))
}
