package readahead

import (
	"bytes"
	"hash/maphash"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// Cache holds records that earlier rounds have read or committed, so that later rounds can use them in place of reads
// (X29). Such a use is a speculative read. A Cache is safe for concurrent use.
//
// Nothing invalidates a record, so any record may be stale. The caller must therefore check the record's version at
// the shard before it acts on the result.
//
// Invariant: an entry holds exactly the data that its key had at the entry's version, including any tree nodes of a
// collection. So if the version is still current, all of that data is too, or a prune has replaced it by other nodes
// with the same elements (C36). Correctness depends on nothing else in the Cache.
//
// Eviction uses two maps, young and old. Each round stores all records that it has used in the young map. When that
// map reaches half of the Cache's size, it becomes the old map, and the previous old map is dropped. So a record is
// evicted if no round uses it between two such swaps.
type Cache struct {
	// maxBytes limits the total memory of the cached entries. Zero disables the Cache.
	maxBytes int
	// seed seeds the hash by which shapeOf groups similar keys, such as job:17:lock and job:18:lock.
	seed maphash.Seed

	// mu guards the fields below.
	mu sync.Mutex
	// The maps "young" and "old" hold the cached entries by key. No key is in both maps.
	young, old map[string]*entry
	// youngBytes is the total memory of the entries in c.young.
	youngBytes int
	// scores records how often speculative reads would have been right lately. Similar keys share a score
	// (speculate.go).
	scores [scoreSlots]int8
}

// entry is one cached version of a key that exists.
type entry struct {
	// record is the key's value and metadata. It is never modified, so several rounds can share it.
	record *kvpb.GetResponse
	// namespace is the ID of the namespace for which the entry was cached. The entry is hidden from all other
	// namespaces.
	//
	// The key prefix is not enough for this, because a new namespace can reuse the prefix of a removed one. A script
	// could then read the removed data. The script's commit would fail, but MONITOR might already have shown the
	// data.
	namespace uint64
	// A large collection is stored as a tree. The map "nodes" holds the cached nodes of this tree, by node number. It
	// may include nodes that the tree no longer has. They are harmless, because a node number is never reused (C1).
	nodes map[uint64][]byte
	// nodeBytes is the memory that e.nodes takes.
	nodeBytes int
}

// NewCache returns a Cache that takes at most maxBytes of memory. A size of zero disables the Cache.
func NewCache(maxBytes int) *Cache { return &Cache{maxBytes: maxBytes, seed: maphash.MakeSeed()} }

// Covers reports whether a key may be cached. The key must have a {tag}, as all keys of a one-shard namespace do. Other
// keys usually commit over several shards. Such a commit does not return the new versions, which the Cache needs.
func (c *Cache) Covers(key []byte) bool { return c.maxBytes > 0 && TagPrefix(key) != nil }

// Node returns a cached part of a large collection. Such a collection is stored as a tree of numbered nodes. The
// result is nil unless the node is cached for the given version of the key.
func (c *Cache) Node(key string, version, number uint64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if found := c.find(key); found != nil && found.record.Version == version {
		return found.nodes[number]
	}
	return nil
}

// Store replaces the cached record of a key. The caller must not modify the record afterwards.
//
// The argument "nodes" holds tree nodes to cache with the record. Store copies them, up to maxCachedNodeBytes.
//
// Store can also keep the nodes that it has cached for an earlier version of the key. To allow this, pass that
// version as "base", and include all changed nodes in "nodes". Otherwise pass zero.
func (c *Cache) Store(namespace uint64, key string, record *kvpb.GetResponse, nodes map[uint64][]byte, base uint64) {
	next := &entry{record: record, namespace: namespace}
	if record.Type == kvpb.ValueType_VALUE_TYPE_STRING || !next.copyNodes(nodes) {
		base = 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.extract(key); last != nil && last.record.Version == base && last.nodeBytes+next.nodeBytes <= maxCachedNodeBytes {
		for number, data := range next.nodes {
			last.addNode(number, data)
		}
		next.nodes, next.nodeBytes = last.nodes, last.nodeBytes
	}
	size := next.size(key)
	if size > c.maxBytes/2 {
		return
	}
	if c.young == nil || c.youngBytes+size > c.maxBytes/2 {
		c.old = c.young
		c.young = map[string]*entry{}
		c.youngBytes = 0
	}
	c.young[key] = next
	c.youngBytes += size
}

// Verify drops a sorted set that the shard has at the same version, but in another tree. A recovery causes that if it
// has lost prunes (C37).
func (c *Cache) Verify(key []byte, actual *kvpb.GetResponse) {
	if actual.GetType() != kvpb.ValueType(collection.SortedSet) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if found := c.find(string(key)); found != nil && found.record.Version == actual.Version && !bytes.Equal(found.record.Value, actual.Value) {
		c.extract(string(key))
	}
}

// Remove drops the cached record of a key, if there is one.
func (c *Cache) Remove(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.extract(key)
}

// find returns the entry of a key, or nil. The caller holds c.mu.
func (c *Cache) find(key string) *entry {
	if found := c.young[key]; found != nil {
		return found
	}
	return c.old[key]
}

// extract removes the entry of a key and returns it, or nil if there is none. The caller holds c.mu.
func (c *Cache) extract(key string) *entry {
	if found := c.young[key]; found != nil {
		c.youngBytes -= found.size(key)
		delete(c.young, key)
		return found
	}
	found := c.old[key]
	delete(c.old, key)
	return found
}

// size returns the memory that the entry takes under the given key.
func (e *entry) size(key string) int {
	return entryOverhead + len(key) + len(e.record.Value) + e.nodeBytes
}

// copyNodes adds copies of the given tree nodes to the entry, up to maxCachedNodeBytes. It reports whether all of them
// fit.
func (e *entry) copyNodes(nodes map[uint64][]byte) (complete bool) {
	for number, data := range nodes {
		if e.nodeBytes+nodeOverhead+len(data) > maxCachedNodeBytes {
			return false
		}
		e.addNode(number, bytes.Clone(data))
	}
	return true
}

func (e *entry) addNode(number uint64, data []byte) {
	if e.nodes == nil {
		e.nodes = map[uint64][]byte{}
	}
	if old := e.nodes[number]; old != nil {
		e.nodeBytes -= nodeOverhead + len(old)
	}
	e.nodes[number] = data
	e.nodeBytes += nodeOverhead + len(data)
}
