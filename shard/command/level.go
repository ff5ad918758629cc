package command

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
)

// Level is the lowest feature level that has the command. An entry is written
// in the format of the highest level among its commands (L2).
func (c *Command) Level() level.Level {
	if c.Kind == RaiseLevel {
		// Use the level being raised to, so that a replica which does not support that level stops at this entry.
		return level.Of(uint64(c.Number))
	}
	if c.HeldUntil() != 0 {
		return level.Deltas
	}
	needed := c.Kind.Level()
	if c.StandbyEpoch != 0 {
		needed = level.Modes
	}
	if s := c.Step; s != nil && (s.ThenOthers.HasOps || s.ElseOthers.HasOps) {
		needed = max(needed, level.Collections)
	}
	if len(c.Writes) > MaxTxnOps {
		needed = max(needed, level.WideTxns)
	}
	if c.Kind == Collection || c.Kind == CollectionRead {
		needed = max(needed, collection.LevelOf(c.Value))
	}
	for i := range c.Writes {
		needed = max(needed, c.Writes[i].Level())
	}
	return needed
}

// Boundary reports whether the command must be alone in its entry (L5).
func (c *Command) Boundary() bool {
	return c.Kind == RaiseLevel || c.Kind == Mark || c.Kind == EndShard || c.Kind == SetMode || c.Kind == Verify
}

// IsBoundary reports whether an encoded entry has Header.Boundary set, without
// decoding the rest.
func IsBoundary(entry []byte) bool {
	return len(entry) > 1 && entry[0] >= firstFlagsFormat && entry[1]&boundaryBit != 0
}

func (c *Command) checkRaiseLevel() error {
	if c.Number <= int64(level.First) || c.Number > int64(level.Newest) {
		return fmt.Errorf("a shard cannot be raised to feature level %d", c.Number)
	}
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return fmt.Errorf("raising the level takes no key, condition or session, and returns nothing")
	}
	return nil
}
