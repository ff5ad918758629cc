package command

import "fmt"

// HeldUntil returns the deadline that a FeedSet command carries, as a time on the shard's clock. Until then, the
// shard must keep its history of recent writes for a backup (B8).
//
// The result is zero for other commands. It is also zero if c.Number is 0 or 1, which merely switch the history off
// or on.
func (c *Command) HeldUntil() uint64 {
	if c.Kind != FeedSet || c.Number <= 1 {
		return 0
	}
	return uint64(c.Number)
}

func (c *Command) checkFeed() error {
	if c.Number < 0 {
		return fmt.Errorf("a command of kind %d cannot have the number %d", c.Kind, c.Number)
	}
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return fmt.Errorf("a command of kind %d takes no key, condition or session, and returns nothing", c.Kind)
	}
	return nil
}
