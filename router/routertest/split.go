package routertest

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Split replaces a shard by two children. The shard then refuses every request with an error that names them. The
// children do not run until Lead is called for them. The placement driver reports them only after Publish.
func (c *Cluster) Split(id ident.ShardID) (first, second ident.ShardID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drain(c.shards[id])
	return c.split(c.shards[id])
}

// TrySplit is like Split, but returns false instead of waiting if the shard has a prepared transaction. Use it in a
// callback that intercepts requests. Split could deadlock there, because the transaction may be waiting for the
// intercepted request.
func (c *Cluster) TrySplit(id ident.ShardID) (first, second ident.ShardID, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shards[id].data.Txns().Locked() {
		return 0, 0, false
	}
	first, second = c.split(c.shards[id])
	return first, second, true
}

func (c *Cluster) split(parent *shard) (first, second ident.ShardID) {
	// The split point is near the middle of the range, and varies from one split to the next.
	width := parent.of.Last - parent.of.First
	cut := parent.of.First + width/8*partition.Hash(3+c.lastID%3)
	for _, of := range []partition.Range{{First: parent.of.First, Last: cut}, {First: cut + 1, Last: parent.of.Last}} {
		c.lastID++
		child := &shard{id: c.lastID, of: of, data: parent.data.Child(c.lastID, of)}
		child.epoch.Generation, child.epoch.Version = parent.epoch.Generation+1, parent.epoch.Version+1
		c.shards[child.id] = child
		parent.children = append(parent.children, child)
	}
	return c.lastID - 1, c.lastID
}

// Return undoes a split, as a real cluster does if it must recover the parent shard during the split. The parent
// serves again with the data that it had at the split. The children and their writes are discarded. Neither child may
// have split in the meantime.
//
// Call Cluster.Publish afterwards to send the new routes to the routers.
func (c *Cluster) Return(id ident.ShardID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	parent := c.dropChildren(id)
	parent.epoch.Generation += 2
	parent.epoch.Version += 2
}

// ReturnAfterRebuild undoes a split, as a placement driver would after its records were lost and rebuilt. Such a
// driver does not know that the children have served. So, unlike Cluster.Return, it leaves the parent's range version
// below that of the children.
func (c *Cluster) ReturnAfterRebuild(id ident.ShardID) {
	c.mu.Lock()
	c.dropChildren(id).epoch.Generation++
	c.mu.Unlock()
	c.Publish()
	c.Rebuild()
}

// Rebuild simulates a placement driver whose records were rebuilt from the stores. It sends the last published routes
// again, with a much higher term.
func (c *Cluster) Rebuild() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pdTerm += 1 << 32 // a rebuilt placement driver skips this many terms (R51)
	c.announce()
}

func (c *Cluster) dropChildren(id ident.ShardID) *shard {
	parent := c.shards[id]
	for _, child := range parent.children {
		delete(c.shards, child.id)
	}
	parent.children = nil
	return parent
}

// Republish makes the fake placement driver send its last route table again, even if that table is outdated.
func (c *Cluster) Republish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.announce()
}

// Shards returns the sorted IDs of the shards that have not split.
func (c *Cluster) Shards() []ident.ShardID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.shards)), func(id ident.ShardID) bool { return c.shards[id].children != nil })
}

// unavailable returns the refusal for a request to a shard that does not exist, has not started yet, or has split. It
// returns nil for a running shard.
func (c *Cluster) unavailable(store ident.StoreID, s *shard, r *kvpb.Request) *kvpb.ErrorDetail {
	if s == nil || s.term == 0 {
		return kvpb.Detail(kvpb.Reason_REASON_NO_SHARD, "store %d does not host shard %d", store, r.Target.Shard)
	}
	if s.children == nil {
		return nil
	}
	d := kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "shard %d has split", s.id)
	for _, child := range s.children {
		route := c.route(child)
		d.Successors = append(d.Successors, &kvpb.Successor{Shard: route.Shard, Range: route.Range, Epoch: route.Epoch, Peers: route.Peers})
	}
	return d
}

// foreignKey returns a key of the request that lies outside the shard, or nil.
func (s *shard) foreignKey(r *kvpb.Request) []byte {
	keys := [][]byte{request.Key(r)}
	for _, w := range r.GetBatchWrite().GetWrites() {
		keys = append(keys, write.Of(w).Key)
	}
	for _, key := range keys {
		if key != nil && !s.of.Contains(partition.Of(key)) {
			return key
		}
	}
	return nil
}
