package fsm

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/shard/keys"
)

// Cache keeps recently used parts of collections in memory: their B+tree nodes, and the records under their keys
// (C26). All state machines that run on one goroutine use one Cache, and the Caches of a store share their memory, so
// one busy shard can use all of it. Caching never affects results.
//
// An op must read a node before changing it, and an engine read costs about as much as the op itself. In the
// benchmark "miruload collections", the cache and some smaller optimizations cut the CPU time of an HSET from 123 us
// to 92 us.
//
// Closing a state machine does not remove its entries.
//
// Invariant: each entry is either marked as invalid (cached.gone), or up to date as of its state machine's last
// Flush.
type Cache struct {
	stripes []cacheStripe
	users   *atomic.Uint64
	scratch []byte // a buffer for encoding large values, shared by all state machines that use this cache
}

// cacheStripe holds the entries with some of the hashes, so that goroutines rarely wait for each other.
//
// It evicts from a queue, where a used entry gets a second chance. That keeps the inner nodes of a collection whose
// leaves do not fit.
type cacheStripe struct {
	limit int

	mu             sync.Mutex
	bytes          int
	byHash         map[uint64]*cached
	oldest, newest *cached
}

// The type "cached" is one entry of a Cache. It holds one of two things:
//   - The record under a collection's key.
//   - One encoded node of a collection's B+tree, in record.Value.
//
// The bytes are shared, and must not be modified.
type cached struct {
	hash   uint64 // the entry's key in cacheStripe.byHash, computed from the next two fields
	user   uint64
	key    []byte // the record's key in the engine
	record keys.Record
	// gone is set if the cached record is no longer valid. The cache entry is kept for reuse, because the key often
	// comes back soon. For example, popping a queue's last element deletes the key, and the next push creates it
	// again.
	gone bool
	used bool // the record has been read since the entry joined the queue
	next *cached
}

func (c *cached) size() int { return cachedOverhead + len(c.key) + cap(c.record.Value) }

// NewCache returns a cache of the given size in bytes, for the records and tree nodes of collections.
func NewCache(limit int) *Cache {
	c := &Cache{stripes: make([]cacheStripe, max(1, limit/cacheStripeBytes)), users: new(atomic.Uint64)}
	for i := range c.stripes {
		c.stripes[i] = cacheStripe{limit: limit / len(c.stripes), byHash: map[uint64]*cached{}}
	}
	return c
}

// Share returns a Cache for another goroutine, within the same memory.
func (c *Cache) Share() *Cache { return &Cache{stripes: c.stripes, users: c.users} }

// Bytes is the shared memory in use. Any goroutine may call it.
func (c *Cache) Bytes() (total int) {
	for i := range c.stripes {
		s := &c.stripes[i]
		s.mu.Lock()
		total += s.bytes
		s.mu.Unlock()
	}
	return total
}

func (s *cacheStripe) find(hash, user uint64, key []byte) *cached {
	if e := s.byHash[hash]; e != nil && e.user == user && bytes.Equal(e.key, key) {
		return e
	}
	return nil
}

func (s *cacheStripe) add(e *cached) {
	s.byHash[e.hash] = e
	s.bytes += e.size()
	s.enqueue(e)
}

func (s *cacheStripe) enqueue(e *cached) {
	e.used, e.next = false, nil
	if s.oldest == nil {
		s.oldest = e
	} else {
		s.newest.next = e
	}
	s.newest = e
}

func (s *cacheStripe) set(e *cached, r keys.Record, gone bool) {
	s.bytes -= e.size()
	e.record, e.gone = r, gone
	s.bytes += e.size()
}

func (s *cacheStripe) shrink() {
	for s.bytes > s.limit {
		e := s.oldest
		s.oldest = e.next
		if e.used && !e.gone {
			s.enqueue(e)
			continue
		}
		s.bytes -= e.size()
		if s.byHash[e.hash] == e {
			delete(s.byHash, e.hash)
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

// lock locks the stripe of a key.
func (u *cacheUser) lock(key []byte) (s *cacheStripe, hash uint64) {
	hash = murmur3.SeedSum64(u.number, key)
	s = &u.cache.stripes[hash%uint64(len(u.cache.stripes))]
	s.mu.Lock()
	return s, hash
}

func (u *cacheUser) get(key []byte) (r keys.Record, found bool) {
	if u.number == 0 {
		return r, false
	}
	s, hash := u.lock(key)
	defer s.mu.Unlock()
	e := s.find(hash, u.number, key)
	if e == nil || e.gone {
		return r, false
	}
	e.used = true
	return e.record, true
}

// keep caches a record. Its value must not point into a log entry, or the cache would keep the whole entry in memory.
func (u *cacheUser) keep(key []byte, r keys.Record) {
	c := u.cache
	if c == nil || cap(r.Value) > c.stripes[0].limit/maxShare {
		u.forget(key)
		return
	}
	if u.number == 0 {
		u.number = c.users.Add(1)
	}
	s, hash := u.lock(key)
	defer s.mu.Unlock()
	if e := s.find(hash, u.number, key); e != nil {
		s.set(e, r, false)
	} else {
		s.add(&cached{hash: hash, user: u.number, key: bytes.Clone(key), record: r})
	}
	s.shrink()
}

// forget invalidates a cached record. Whenever a user key or a collection's tree node is written, the cache must be
// told, through either cacheUser.keep or cacheUser.forget.
func (u *cacheUser) forget(key []byte) {
	if u.number == 0 {
		return
	}
	s, hash := u.lock(key)
	defer s.mu.Unlock()
	if e := s.find(hash, u.number, key); e != nil {
		s.set(e, keys.Record{}, true)
	}
}
