package command

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/redislimit"
)

// Parts splits the Writes of a valid Txn into three. The comparisons come first, followed by the branch that runs if
// they all hold. The else branch begins at index c.Number.
func (c *Command) Parts() (compares, then, otherwise []Command) {
	n := 0
	for n < int(c.Number) && c.Writes[n].Kind.IsComparison() {
		n++
	}
	return c.Writes[:n], c.Writes[n:c.Number], c.Writes[c.Number:]
}

// Branch returns the operations of one branch of a valid Txn: the "else" branch if the argument is true, and the
// "then" branch if it is false.
func (c *Command) Branch(otherwise bool) []Command {
	if otherwise {
		return c.Writes[c.Number:]
	}
	_, then, _ := c.Parts()
	return then
}

// CheckTxn checks the size of a transaction.
func CheckTxn(parts, maxParts, size int) error {
	switch {
	case parts == 0:
		return errors.New("the transaction is empty: give a comparison or an operation")
	case parts > maxParts:
		return redislimit.Request.Errorf("the transaction has %d comparisons and operations, at most %d are allowed", parts, maxParts)
	case size > MaxBatchBytes:
		return tooLarge(redislimit.Request, "transaction", size, MaxBatchBytes)
	}
	return nil
}

func (c *Command) checkTxn() error {
	if c.Number < 0 || c.Number > int64(len(c.Writes)) {
		return fmt.Errorf("the else branch starts at part %d of %d", c.Number, len(c.Writes))
	}
	size, err := c.checkParts(false)
	if err != nil {
		return err
	}
	return CheckTxn(len(c.Writes), c.Kind.maxWrites(), size)
}

// checkParts validates the comparisons and operations, and returns the size of their keys and values.
func (c *Command) checkParts(inPieces bool) (size int, err error) {
	compares, _, _ := c.Parts()
	if err := c.checkRanges(compares); err != nil {
		return 0, err
	}
	for i := range c.Writes {
		part := &c.Writes[i]
		if part.Kind.IsComparison() && i >= len(compares) {
			return 0, fmt.Errorf("part %d: a comparison inside a branch", i)
		}
		if inPieces && part.IsLongPut() {
			withoutValue := *part
			withoutValue.Value = nil
			part = &withoutValue
		}
		if err := part.ValidateInTxn(); err != nil {
			return 0, fmt.Errorf("part %d: %w", i, err)
		}
		size += len(part.Key) + len(part.Value) + len(part.Condition.Value)
	}
	return size, nil
}

// ValidateInTxn checks that c is a well-formed comparison, read or write for use inside a Txn.
func (c *Command) ValidateInTxn() error {
	guarded := c.Condition.Guard != Unguarded
	switch {
	case c.Session != (Session{}):
		return errors.New("a part of a transaction has no session of its own")
	case c.Kind.IsWrite():
		return c.validateNested()
	case c.Kind == CollectionRead && !guarded:
		return errors.Join(c.checkOp(), c.checkExpiry())
	case c.Kind == CompareRange && c.Condition.Guard == IfVersion && bytes.Compare(c.Key, c.Value) <= 0:
		return errors.Join(CheckKey(c.Key), CheckKey(c.Value), c.checkExpiry())
	case c.Kind == CompareCount && !guarded && max(len(c.Key), len(c.Value)) <= MaxBound:
		return c.checkExpiry()
	case c.Kind == Compare && guarded, c.Kind == Read && !guarded:
		return errors.Join(CheckKey(c.Key), c.checkCondition(), c.checkExpiry())
	}
	return errors.New("a transaction holds only comparisons with a condition, reads and single-key writes")
}
