package resp

// clientInfo is what other connections can learn about a client.
type clientInfo struct {
	name, libName, libVersion string
	proto                     int
	namespace                 uint64 // the namespace's ID
	db                        int

	channels, patterns, shardChannels int // the number of subscriptions of each kind
	tracking                          trackingInfo

	open, killed, blocked bool
}

func (a *clientInfo) entry() connEntry {
	if !a.open || a.killed {
		return connEntry{}
	}
	return connEntry{listed: true, namespace: a.namespace, blocked: a.blocked, tracking: a.tracking.letters != ""}
}

func (c *conn) getInfo() clientInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clientInfo
}

// updateInfo changes the client's description, and keeps the server's [connTable] in step with it.
func (c *conn) updateInfo(change func(*clientInfo)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.clientInfo.entry()
	change(&c.clientInfo)
	c.server.conns.move(c, before, c.clientInfo.entry())
}
