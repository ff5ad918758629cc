package resp

import (
	"bytes"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"sync"

	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/tenant/fairlru"
)

// cursors is a table that stores, for each SCAN cursor, the key at which the scan resumes. A Redis cursor is only a
// number, too small to hold a key.
//
// A cursor has 52 bits, because some clients store it as a double. The first 12 bits are a hash of this router's ID,
// so other routers know whom to ask. The rest is random, so a cursor from before a restart is rejected as unknown. A
// cursor is valid only in its own namespace, because it would reveal a key.
//
// A used cursor stays valid, because clients may retry. A full table evicts cursors of the user who holds the most.
// Cursors whose scan has moved on go first, so that a fast scan cannot evict the cursor of a slow scan. The least
// recently used cursors go next.
type cursors struct {
	mesh     *pubsub.Mesh
	tag      uint64 // identifies this router; it forms the leading bits of its SCAN cursors
	max      int
	maxBytes int

	mu    sync.Mutex
	byID  map[uint64]*fairlru.Item[position]
	order fairlru.List[position]
	bytes int
}

type position struct {
	id        uint64
	namespace uint64 // the namespace's ID
	after     string // the last key that was looked at
	from      uint64 // the previous cursor of the same scan, or 0 for the scan's first cursor
}

const cursorTagBits, cursorRandomBits = 12, 40

var (
	errCursorEvicted = errors.New("it was evicted, or this namespace never had it")
	errCursorRouter  = errors.New("the router that gave it out has stopped or does not answer")
)

func newCursors(mesh *pubsub.Mesh, most, maxBytes int) *cursors {
	return &cursors{mesh: mesh, tag: cursorTagOf(mesh.ID()), max: most, maxBytes: maxBytes, byID: map[uint64]*fairlru.Item[position]{}}
}

// cursorTagOf hashes a router's ID into a tag. All SCAN cursors of that router begin with this tag. The tags of two
// routers may collide. The hash function must not change between releases.
func cursorTagOf(router string) uint64 {
	return uint64(crc32.ChecksumIEEE([]byte(router))) % (1 << cursorTagBits)
}

// holdersOf returns a function that reports, from a router's ID, whether that router may hold the given SCAN cursor.
func holdersOf(id uint64) func(router string) bool {
	return func(router string) bool { return cursorTagOf(router) == id>>cursorRandomBits }
}

func (c *cursors) isOwn(id uint64) bool { return id>>cursorRandomBits == c.tag }

// add remembers where a SCAN must resume, and returns a new, nonzero cursor for that position.
func (c *cursors) add(owner string, p position) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.id = c.draw()
	// When the table is full, the user with the highest total weight loses a cursor. A cursor's weight is the length
	// of its key. The number of cursors is limited too, so each cursor weighs at least an equal share of c.maxBytes.
	weight := max(1, len(p.after), c.maxBytes/c.max)
	c.byID[p.id] = c.order.Push(owner, p, weight)
	c.bytes += len(p.after)
	for len(c.byID) > c.max || (c.bytes > c.maxBytes && len(c.byID) > 1) {
		victim := c.order.Victim()
		c.order.Remove(victim)
		delete(c.byID, victim.Value.id)
		c.bytes -= len(victim.Value.after)
	}
	return p.id
}

func (c *cursors) draw() uint64 {
	for {
		id := commands.RoundCursor(c.tag<<cursorRandomBits | rand.Uint64N(1<<cursorRandomBits))
		if _, taken := c.byID[id]; !taken && id != 0 && c.isOwn(id) {
			return id
		}
	}
}

// find returns the key after which a scan resumes. It asks the router that holds the cursor.
func (c *cursors) find(id, namespace uint64) (after []byte, err error) {
	if after, ok := c.use(id, namespace); ok {
		return after, nil
	}
	result := c.mesh.Ask(&relaypb.Op{Verb: relaypb.Verb_VERB_GET_CURSOR, Cursor: id, Namespace: namespace}, holdersOf(id))
	switch {
	case len(result.Names) > 0:
		return bytes.Clone(result.Names[0]), nil
	case result.Count > 0:
		return nil, errCursorEvicted
	}
	return nil, errCursorRouter
}

// serve handles another router's request about a cursor that this router holds.
func (c *cursors) serve(op *relaypb.Op) *relaypb.Result {
	if op.Verb == relaypb.Verb_VERB_RETIRE_CURSOR {
		c.retire(op.Cursor)
		return &relaypb.Result{}
	}
	result := &relaypb.Result{Count: 1}
	if after, ok := c.use(op.Cursor, op.Namespace); ok {
		result.Names = [][]byte{after}
	}
	return result
}

// use returns the position of a cursor that this router holds. A client that sends this cursor no longer needs the
// previous cursor of its scan, so that previous cursor is marked for early eviction.
func (c *cursors) use(id, namespace uint64) (after []byte, ok bool) {
	c.mu.Lock()
	e := c.byID[id]
	if e == nil || e.Value.namespace != namespace {
		c.mu.Unlock()
		return nil, false
	}
	c.order.MoveToFront(e)
	p := e.Value
	c.mu.Unlock()
	if p.from != 0 && !c.retire(p.from) {
		c.mesh.Notify(&relaypb.Op{Verb: relaypb.Verb_VERB_RETIRE_CURSOR, Cursor: p.from}, holdersOf(p.from))
	}
	return []byte(p.after), true
}

// retire marks a cursor to be evicted before the other cursors of its user. It reports whether this router has the
// cursor.
func (c *cursors) retire(id uint64) (held bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, held := c.byID[id]
	if held {
		c.order.MoveToBack(e)
	}
	return held
}

func (c *cursors) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.byID)
}
