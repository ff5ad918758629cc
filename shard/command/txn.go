package command

import (
	"errors"
	"fmt"
)

// Parts splits the Writes of a valid Txn. They hold the comparisons, the branch for when all of
// them hold, and from index Number on the other branch.
func (c *Command) Parts() (compares, then, otherwise []Command) {
	n := 0
	for n < int(c.Number) && c.Writes[n].Kind == Compare {
		n++
	}
	return c.Writes[:n], c.Writes[n:c.Number], c.Writes[c.Number:]
}

// Branch returns the operations of one branch of a valid Txn.
func (c *Command) Branch(otherwise bool) []Command {
	if otherwise {
		return c.Writes[c.Number:]
	}
	_, then, _ := c.Parts()
	return then
}

// CheckTxn checks the size of a transaction.
func CheckTxn(parts, maxParts, bytes int) error {
	switch {
	case parts == 0:
		return errors.New("the transaction is empty: give a comparison or an operation")
	case parts > maxParts:
		return TooLargeError(fmt.Sprintf("the transaction has %d comparisons and operations, at most %d are allowed", parts, maxParts))
	case bytes > MaxBatchBytes:
		return tooLarge("transaction", bytes, MaxBatchBytes)
	}
	return nil
}

func (c *Command) checkTxn() error {
	if c.Number < 0 || c.Number > int64(len(c.Writes)) {
		return fmt.Errorf("the else branch starts at part %d of %d", c.Number, len(c.Writes))
	}
	compares, _, _ := c.Parts()
	bytes := 0
	for i := range c.Writes {
		part := &c.Writes[i]
		if part.Kind == Compare && i >= len(compares) {
			return fmt.Errorf("part %d: a comparison inside a branch", i)
		}
		if err := part.ValidateInTxn(); err != nil {
			return fmt.Errorf("part %d: %w", i, err)
		}
		bytes += len(part.Key) + len(part.Value) + len(part.Condition.Value)
	}
	return CheckTxn(len(c.Writes), c.Kind.maxWrites(), bytes)
}

// ValidateInTxn is Validate for a comparison or an operation of a Txn.
func (c *Command) ValidateInTxn() error {
	guarded := c.Condition.Guard != Unguarded
	switch {
	case c.Session != (Session{}):
		return errors.New("a part of a transaction has no session of its own")
	case c.Kind.IsWrite():
		return c.Validate()
	case c.Kind == CollectionRead && !guarded:
		return errors.Join(c.checkOp(), c.checkExpiry())
	case c.Kind == Compare && guarded, c.Kind == Read && !guarded:
		return errors.Join(CheckKey(c.Key), c.checkCondition(), c.checkExpiry())
	}
	return errors.New("a transaction holds only comparisons with a condition, reads and single-key writes")
}
