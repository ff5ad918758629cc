package guard

// Owner returns the name under which a budget.Shared charges the caller. That is the user found by the last check, or
// "" if authentication is off. The method does not block.
func (c *Caller) Owner() string {
	if v := c.view.Load(); v != nil && v.user != nil {
		return v.name
	}
	return ""
}
