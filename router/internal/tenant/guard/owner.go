package guard

// Owner names the caller in a budget.Shared: it is the user of the last check, or "" if
// authentication is off. It does not block.
func (c *Caller) Owner() string {
	if v := c.view.Load(); v != nil && v.user != nil {
		return v.name
	}
	return ""
}
