package optimistic

import (
	"hash/maphash"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// cache holds the records that earlier rounds have read or committed (X29). It is safe for concurrent use.
//
// Nothing invalidates a record, so any may be outdated. Safety needs only one invariant: the value and the
// nodes of a record are those that its key has had at that version. A comparison of the version then
// proves all of them.
//
// Each round stores the records that it has used in the young generation. When that has half of the bytes,
// it replaces the old one.
type cache struct {
	maxBytes int
	seed     maphash.Seed

	mu         sync.Mutex
	young, old map[string]*cached
	youngBytes int
	scores     [scoreSlots]int8 // see guess_scores.go
}

// cached is one version of a key that exists.
type cached struct {
	record *kvpb.GetResponse // never modified, so rounds share it
	// namespace is the ID of the one that has used it. Its successor has the same keys, and must not see it even in
	// an attempt that fails: MONITOR may show what a script has made of a guess.
	namespace uint64
	// nodes are some of its nodes. Those that an op has freed may remain, for a number is never used twice (C1).
	nodes     map[uint64][]byte
	nodeBytes int
}

func (c *cached) bytes(key string) int {
	return cachedOverhead + len(key) + len(c.record.Value) + c.nodeBytes
}

func (c *cached) addNode(number uint64, data []byte) {
	if c.nodes == nil {
		c.nodes = map[uint64][]byte{}
	}
	if old := c.nodes[number]; old != nil {
		c.nodeBytes -= nodeOverhead + len(old)
	}
	c.nodes[number] = data
	c.nodeBytes += nodeOverhead + len(data)
}

// find needs c.mu.
func (c *cache) find(key string) *cached {
	if found := c.young[key]; found != nil {
		return found
	}
	return c.old[key]
}

// node returns a node of one version of a key, or nil.
func (c *cache) node(key string, version, number uint64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if found := c.find(key); found != nil && found.record.Version == version {
		return found.nodes[number]
	}
	return nil
}

// store replaces the record of a key, and takes next over. Unless base is zero, next has all nodes that
// have changed since that version, and so inherits the others.
func (c *cache) store(key string, next *cached, base uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.take(key); last != nil && last.record.Version == base && last.nodeBytes+next.nodeBytes <= maxCachedNodeBytes {
		for number, data := range next.nodes {
			last.addNode(number, data)
		}
		next.nodes, next.nodeBytes = last.nodes, last.nodeBytes
	}
	bytes := next.bytes(key)
	if bytes > c.maxBytes/2 {
		return
	}
	if c.young == nil || c.youngBytes+bytes > c.maxBytes/2 {
		c.old = c.young
		c.young = map[string]*cached{}
		c.youngBytes = 0
	}
	c.young[key] = next
	c.youngBytes += bytes
}

func (c *cache) remove(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.take(key)
}

// take removes the record of a key, and returns it or nil. It needs c.mu.
func (c *cache) take(key string) *cached {
	if found := c.young[key]; found != nil {
		c.youngBytes -= found.bytes(key)
		delete(c.young, key)
		return found
	}
	found := c.old[key]
	delete(c.old, key)
	return found
}
