package command

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/collection"
)

// MinResetMs is the least by which ResetTime sets a shard's time back. The shard passes through the same times again,
// and no request that carries one of them may still be under way then (R86). It must exceed the age up to which a write
// is accepted, 5 minutes, by more than collection.MaxLeadMs, so that all such writes are from the future afterwards.
const MinResetMs = 7 * 60 * 1000

// IsFromFuture reports whether a timestamp must have been taken before the time was set back.
func IsFromFuture(ms, nowMs uint64) bool { return ms > nowMs+collection.MaxLeadMs }

// AgeMs returns the time since a timestamp. One from the future counts as old, so that nothing waits for it.
func AgeMs(sinceMs, nowMs uint64) uint64 {
	if IsFromFuture(sinceMs, nowMs) {
		return sinceMs - nowMs
	}
	return nowMs - min(nowMs, sinceMs)
}

func (c *Command) checkResetTime() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return errors.New("resetting the time takes no key, condition or session, and returns nothing")
	}
	if c.Number < 1 || c.Number > MaxTime {
		return fmt.Errorf("the time cannot be reset to %d", c.Number)
	}
	return nil
}
