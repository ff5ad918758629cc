package command

import (
	"errors"
	"fmt"
)

const (
	// MaxCountBytes bounds the bytes of records that one Count command counts.
	MaxCountBytes = 16 << 20
	// MaxCountedNamespaces bounds the namespaces in one read of counters.
	MaxCountedNamespaces = 1024
)

func (c *Command) checkCount() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return errors.New("counting takes no key, condition or session, and returns nothing")
	}
	if c.Number < 1 || c.Number > MaxCountBytes {
		return fmt.Errorf("a step counts 1 to %d bytes, not %d", MaxCountBytes, c.Number)
	}
	return nil
}
