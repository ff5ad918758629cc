package command

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// Level returns the lowest feature level that supports the command. The highest such level among a log entry's
// commands determines the entry's format (L2).
func (c *Command) Level() level.Level {
	if c.Kind == RaiseLevel {
		// A RaiseLevel command requires the new level itself. A replica that does not support the new level thus
		// stops at this entry.
		return level.Of(uint64(c.Number))
	}
	if c.HeldUntil() != 0 {
		return past.Deltas
	}
	needed := c.Kind.Level()
	if c.WriterEpoch != 0 {
		needed = past.Modes
	}
	if c.FreezeID != 0 {
		needed = past.Freezes
	}
	if s := c.Step; s != nil && (s.ThenOthers.HasOps || s.ElseOthers.HasOps) {
		needed = max(needed, past.Collections)
	}
	if c.Condition.OmitValue {
		needed = max(needed, past.Large)
	}
	if c.IsFlush() {
		needed = max(needed, level.Flushes)
	}
	if c.HasFreezeScope() {
		needed = max(needed, level.FreezeScopes)
	}
	if c.Expiry.IsLease {
		needed = max(needed, level.Leases)
	}
	if c.StopsAtLimit {
		needed = max(needed, past.LimitStops)
	}
	switch n := len(c.Writes); {
	case n > MaxWideOps, n > MaxTxnOps && c.Kind != LargeTxn:
		needed = max(needed, past.WideParts)
	case n > MaxTxnOps:
		needed = max(needed, past.WideTxns)
	}
	if c.IsLongPut() {
		needed = max(needed, past.LongStrings)
	}
	if c.isPieceOfDraft() {
		needed = max(needed, level.StringDrafts)
	}
	if c.Kind == Collection || c.Kind == CollectionRead {
		needed = max(needed, collection.LevelOf(c.Value))
	}
	for i := range c.Writes {
		needed = max(needed, c.Writes[i].Level())
	}
	return needed
}

// Boundary reports whether the command must be the only command in its log entry (L5).
func (c *Command) Boundary() bool {
	switch c.Kind {
	case RaiseLevel, Mark, EndShard, SetMode, Verify, ResetTime, SetGate, SetMajoritySync:
		return true
	default:
		return false
	}
}

// IsBoundary reports whether an encoded log entry holds a command that must be applied on its own (Header.Boundary).
// It reads only the first two bytes.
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
