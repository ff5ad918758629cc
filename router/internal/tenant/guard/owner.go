package guard

// Owner returns the caller's user name as of the last permission check, or "" if authentication is off. A
// budget.Shared uses this name to track how much of a resource each user holds. Owner does not block.
func (c *Caller) Owner() string {
	if v := c.view.Load(); v != nil && v.authenticated() {
		return v.login.User
	}
	return ""
}
