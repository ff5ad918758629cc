package command

import "errors"

func (c *Command) checkVerify() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return errors.New("a verification takes no key, condition or session, and returns nothing")
	}
	return nil
}
