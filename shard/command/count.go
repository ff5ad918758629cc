package command

import (
	"errors"
	"fmt"
)

const (
	// MaxCountBytes bounds the bytes that one Count command scans. These commands add a shard's existing data to the
	// key and byte counters of its namespaces.
	MaxCountBytes = 16 << 20
	// MaxCountedNamespaces is the most namespaces whose key and byte counts one request may ask for.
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
