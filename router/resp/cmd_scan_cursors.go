package resp

import (
	"math/rand/v2"
	"sync"
)

// cursors maps SCAN cursors to keys. A Redis cursor is a number, too small to hold the key at
// which a scan resumes.
//
// Cursors are random 52-bit numbers (some clients store them as doubles), so one from another
// router or from before a restart is rejected as unknown. A used cursor stays valid, because
// clients may retry. Eviction first removes cursors that their scan has passed, so a fast scan
// cannot evict a slow one, then the least recently used. It takes from the user that holds the most.
type cursors struct {
	max      int
	maxBytes int

	mu    sync.Mutex
	byID  map[uint64]*lruItem[position]
	order sharedLRU[position]
	bytes int
}

type position struct {
	id    uint64
	after string // the last key that was looked at
	from  uint64 // the previous cursor, 0 at the start
}

const cursorBits = 52

func newCursors(most, maxBytes int) *cursors {
	return &cursors{max: most, maxBytes: maxBytes, byID: map[uint64]*lruItem[position]{}}
}

// add stores the position reached from a cursor and returns a new, nonzero cursor.
func (c *cursors) add(owner string, after []byte, from uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := c.draw()
	weight := max(1, len(after), c.maxBytes/c.max) // its part of the limit of which it takes more
	c.byID[id] = c.order.push(owner, position{id, string(after), from}, weight)
	c.bytes += len(after)
	for len(c.byID) > c.max || c.bytes > c.maxBytes && len(c.byID) > 1 {
		victim := c.order.victim()
		c.order.remove(victim)
		delete(c.byID, victim.value.id)
		c.bytes -= len(victim.value.after)
	}
	return id
}

func (c *cursors) draw() uint64 {
	for {
		id := 1 + rand.Uint64N(1<<cursorBits-1)
		if _, taken := c.byID[id]; !taken {
			return id
		}
	}
}

// find returns the key after which a scan resumes.
func (c *cursors) find(id uint64) (after []byte, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.byID[id]
	if !ok {
		return nil, false
	}
	c.order.moveToFront(e)
	p := e.value
	if before, ok := c.byID[p.from]; ok {
		c.order.moveToBack(before) // the client has received its successor
	}
	return []byte(p.after), true
}

func (c *cursors) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.byID)
}
