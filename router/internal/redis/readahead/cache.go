package readahead

import (
	"bytes"
	"hash/maphash"
	"sync"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Cache holds records that earlier rounds have read or committed, so that later rounds can use them in place
// of reads (X29). Such a use is a speculative read. A Cache is safe for concurrent use.
//
// Nothing invalidates a record, so any record may be stale. The caller must therefore compare the version of
// each speculative read with the shard's before it acts on the result.
//
// Invariant: the value and the nodes of an entry are exactly those that its key had at the entry's version.
// A successful comparison of the version thus proves all of them. Safety needs nothing else from the Cache.
//
// Eviction uses two generations. Each round stores all records that it has used in the young generation. When
// that reaches half of the Cache's size, it replaces the old generation. So a record is evicted if no round
// has used it during a whole generation.
type Cache struct {
	// maxBytes bounds the memory of both generations together. Zero disables the Cache.
	maxBytes int
	// seed is the seed for hashing the shape of a key, which is the key without its words that contain a digit.
	seed maphash.Seed

	// mu guards the fields below.
	mu sync.Mutex
	// young and old map keys to entries. New entries go into the young map, which replaces the old map when it is
	// full. No key is in both maps.
	young, old map[string]*entry
	// youngBytes is the memory that the entries of the young generation take.
	youngBytes int
	// scores records how often speculative reads would have been right lately. Keys that differ only in words with
	// digits, such as IDs, share a score (speculate.go).
	scores [scoreSlots]int8
}

// entry is one cached version of a key that exists.
type entry struct {
	// record is never modified, so several rounds can share it.
	record *kvpb.GetResponse
	// namespace is the ID of the namespace that stored the entry. A later namespace with the same name has the
	// same keys, but must not see the entry even in an attempt that fails: MONITOR can show what a script has
	// derived from a speculative read.
	namespace uint64
	// nodes holds some tree nodes of a collection, by number. It may include nodes that have been freed, which
	// is harmless because a number is never reused (C1).
	nodes map[uint64][]byte
	// nodeBytes is the memory that the entry's tree nodes take.
	nodeBytes int
}

// NewCache returns a Cache that takes at most maxBytes of memory. A size of zero disables the Cache.
func NewCache(maxBytes int) *Cache { return &Cache{maxBytes: maxBytes, seed: maphash.MakeSeed()} }

// Covers reports whether the Cache may hold a key. It holds only keys of one-shard namespaces, because a commit
// over several shards does not return the versions that it has written.
func (c *Cache) Covers(key []byte) bool { return keyspace.InOneShard(key) && c.maxBytes > 0 }

// Node returns the tree node with the given number of one version of a collection, or nil if it is not cached.
func (c *Cache) Node(key string, version, number uint64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if found := c.find(key); found != nil && found.record.Version == version {
		return found.nodes[number]
	}
	return nil
}

// Store replaces the cached record of a key. The Cache retains the record, which must not be modified afterwards. If
// the record is a collection, Store copies as many of its nodes as fit.
//
// The argument base, if not zero, is an earlier version of the key. The given map must then include every node that
// has changed since that version. If the Cache holds that version, the new entry inherits the unchanged nodes.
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

// copyNodes adds copies of nodes to the entry, up to maxCachedNodeBytes. It reports whether all of them fit.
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
