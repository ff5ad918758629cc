package guard

// NoteUnmeasuredQuota returns the caller's user if its quota of storage does not count the etcd that it writes to, and then
// returns nothing until the policy changes. The placement driver refuses to make such a quota. But it may be restored or old, or
// belong to a user of the root that reaches the router's default etcd.
func (c *Caller) NoteUnmeasuredQuota() (user string) {
	v := c.view.Load()
	if v == nil || v.user == nil || v.namespace == nil {
		return ""
	}
	a, id := v.state.accounts[v.user.Name()], v.namespace.Id
	if a == nil || a.data == nil || a.data.limit.bytes == 0 || a.checkedEtcd.Load() == id || a.checkedEtcd.Swap(id) == id {
		return ""
	}
	if spanOfEtcd(v.namespace.Name).coveredBy(a.data.spans) {
		return ""
	}
	return v.user.Name()
}
