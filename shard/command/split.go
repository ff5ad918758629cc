package command

import "errors"

func (c *Command) checkSplit() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return errors.New("a step of a split takes no key, condition or session, and returns nothing")
	}
	if len(c.Value) == 0 || len(c.Value) > maxSplitBytes || c.Number < 0 {
		return errors.New("a step of a split needs the index of a configuration and a description of at most 64 KiB")
	}
	return nil
}
