package command

import "fmt"

// MaxTrim bounds the records that one FeedTrim deletes.
const MaxTrim = 4096

// checkFeed checks a FeedSet or FeedTrim.
func (c *Command) checkFeed() error {
	if c.Number < 0 || c.Kind == FeedSet && c.Number > 1 {
		return fmt.Errorf("a command of kind %d cannot have the number %d", c.Kind, c.Number)
	}
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return fmt.Errorf("a command of kind %d takes no key, condition or session, and returns nothing", c.Kind)
	}
	return nil
}
