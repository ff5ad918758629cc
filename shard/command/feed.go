package command

import "fmt"

// HeldUntil returns the shard time until which a FeedSet command makes the shard keep its change history for a backup
// (B8). It returns zero for any other command. It also returns zero if c.Number is 0 or 1, because such a FeedSet
// only turns recording off or on.
func (c *Command) HeldUntil() uint64 {
	if c.Kind != FeedSet || c.Number <= 1 {
		return 0
	}
	return uint64(c.Number)
}

// checkFeed checks a FeedSet or FeedTrim.
func (c *Command) checkFeed() error {
	if c.Number < 0 {
		return fmt.Errorf("a command of kind %d cannot have the number %d", c.Kind, c.Number)
	}
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return fmt.Errorf("a command of kind %d takes no key, condition or session, and returns nothing", c.Kind)
	}
	return nil
}
