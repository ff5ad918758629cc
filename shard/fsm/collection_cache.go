package fsm

import (
	"bytes"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/shard/keys"
)

// Cache keeps recently used parts of collections in memory: their B+tree nodes, and the records under their keys
// (C26). All state machines that run on one goroutine share a Cache. Caching never affects results.
//
// An op must read a node before changing it, and an engine read costs about as much as the op itself. In the
// benchmark "miruload collections", the cache and some smaller optimizations cut the CPU time of an HSET from 123 us
// to 92 us.
//
// The oldest entry is evicted first. Closing a state machine does not remove its entries.
//
// Invariant: each entry is either marked as invalid (cached.gone), or up to date as of its state machine's last
// Flush.
type Cache struct {
	limit, bytes   int
	byHash         map[uint64]*cached
	oldest, newest *cached
	users          uint64
	scratch        []byte // a buffer for encoding large values, shared by all state machines that use this cache
}

// The type "cached" is one entry of a Cache. It holds one of two things:
//   - The record under a collection's key.
//   - One encoded node of a collection's B+tree, in record.Value.
//
// The bytes are shared, and must not be modified.
type cached struct {
	hash   uint64 // the entry's key in Cache.byHash, computed from the next two fields
	user   uint64
	key    []byte // the record's key in the engine
	record keys.Record
	// gone is set if the cached record is no longer valid. The cache entry is kept for reuse, because the key often
	// comes back soon. For example, popping a queue's last element deletes the key, and the next push creates it
	// again.
	gone bool
	next *cached
}

func (c *cached) size() int { return cachedOverhead + len(c.key) + cap(c.record.Value) }

// NewCache returns a cache of the given size in bytes, for the records and tree nodes of collections.
func NewCache(limit int) *Cache { return &Cache{limit: limit, byHash: map[uint64]*cached{}} }

// Bytes is the memory in use.
func (c *Cache) Bytes() int { return c.bytes }

func (c *Cache) add(e *cached) {
	c.byHash[e.hash] = e
	c.bytes += e.size()
	if c.oldest == nil {
		c.oldest = e
	} else {
		c.newest.next = e
	}
	c.newest = e
}

func (c *Cache) set(e *cached, r keys.Record, gone bool) {
	c.bytes -= e.size()
	e.record, e.gone = r, gone
	c.bytes += e.size()
}

func (c *Cache) shrink() {
	for c.bytes > c.limit {
		e := c.oldest
		c.oldest = e.next
		c.bytes -= e.size()
		if c.byHash[e.hash] == e {
			delete(c.byHash, e.hash)
		}
	}
}

// cacheUser gives one state machine access to a shared Cache. The zero value caches nothing.
type cacheUser struct {
	cache *Cache
	// number identifies this state machine's entries in the shared cache. It is zero until the first record is
	// cached. Lookups are skipped while it is zero, so a shard without collections does not pay for them.
	number uint64
}

func (u *cacheUser) find(key []byte) (e *cached, hash uint64) {
	hash = murmur3.SeedSum64(u.number, key)
	e = u.cache.byHash[hash]
	if e == nil || e.user != u.number || !bytes.Equal(e.key, key) {
		return nil, hash
	}
	return e, hash
}

func (u *cacheUser) get(key []byte) (r keys.Record, found bool) {
	if u.number == 0 {
		return r, false
	}
	e, _ := u.find(key)
	if e == nil || e.gone {
		return r, false
	}
	return e.record, true
}

// keep caches a record. Its value must not point into a log entry, or the cache would keep the whole entry in memory.
func (u *cacheUser) keep(key []byte, r keys.Record) {
	c := u.cache
	if c == nil || cap(r.Value) > c.limit/maxShare {
		u.forget(key)
		return
	}
	if u.number == 0 {
		c.users++
		u.number = c.users
	}
	if e, hash := u.find(key); e != nil {
		c.set(e, r, false)
	} else {
		c.add(&cached{hash: hash, user: u.number, key: bytes.Clone(key), record: r})
	}
	c.shrink()
}

// forget invalidates a cached record. Whenever a user key or a collection's tree node is written, the cache must be
// told, through either cacheUser.keep or cacheUser.forget.
func (u *cacheUser) forget(key []byte) {
	if u.number == 0 {
		return
	}
	if e, _ := u.find(key); e != nil {
		u.cache.set(e, keys.Record{}, true)
	}
}
