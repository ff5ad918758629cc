package routertest

import "github.com/miruvor/miruvor/internal/ident"

// StateOf returns the version of a shard's last write, and whether the shard has a prepared transaction.
func (c *Cluster) StateOf(id ident.ShardID) (version uint64, locked bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	txns := c.shards[id].data.Txns()
	return txns.LastWrite(), txns.Locked()
}
