package fsm

import (
	"bytes"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/shard/keys"
)

// Cache holds collection data for the state machines of one applier: the head records that they have written, and the
// tree nodes that their ops have used (C26). Every op reads what it rewrites, and a read from the engine costs about
// as much as the op itself. The cache never affects results. With the cache and some smaller changes, an HSET takes
// 92 us of CPU instead of 123 (miruload collections).
//
// The oldest record is evicted first. The records of a closed machine are never found again, and are evicted in the
// same way.
//
// Invariant: unless its field gone is set, a cached record equals what the engine holds after the machine's last
// Flush.
type Cache struct {
	limit, bytes   int
	byHash         map[uint64]*cached
	oldest, newest *cached
	users          uint64
	scratch        []byte // the buffer in which all machines of the applier encode large values
}

// cached is one entry of a Cache. It holds either a collection's head record, or a tree node in record.Value. The
// bytes are shared and never change.
type cached struct {
	hash   uint64 // the hash of the fields user and key
	user   uint64
	key    []byte // the record's key in the engine
	record keys.Record
	// gone is set once the record is invalidated. The entry stays for reuse, because a key such as an emptied queue
	// is soon written again.
	gone bool
	next *cached
}

func (c *cached) size() int { return cachedOverhead + len(c.key) + cap(c.record.Value) }

// NewCache returns a cache of the given size in bytes, for the heads and tree nodes of collections.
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
	// number identifies the machine in the cache. It is zero until the first record is kept, so that a shard with
	// only strings looks nothing up.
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

// keep caches a record. Its value must be a separate allocation, not a part of a log entry.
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

// forget invalidates a cached record. After every write of a key or a node, call either cacheUser.keep or forget.
func (u *cacheUser) forget(key []byte) {
	if u.number == 0 {
		return
	}
	if e, _ := u.find(key); e != nil {
		u.cache.set(e, keys.Record{}, true)
	}
}
