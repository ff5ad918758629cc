package resp

// clientInfo is the metadata that a client has set.
type clientInfo struct {
	name, libName, libVersion string
	proto                     int
	namespace                 uint64 // the namespace's ID
	db                        int

	channels, patterns, shardChannels int // the number of subscriptions of each kind
	tracking                          trackingInfo
}

func (c *conn) getInfo() clientInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clientInfo
}

func (c *conn) updateInfo(change func(*clientInfo)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.clientInfo)
}
