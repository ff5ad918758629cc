package tracking

import (
	"hash/maphash"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// entryBytes is the approximate memory overhead of one key that one client tracks. It includes the slots in two
	// maps, but not the key's name.
	entryBytes = 240
	// prefixBytes is the approximate memory overhead of one tracked prefix.
	prefixBytes = 320
	// stripes is the number of hash buckets in Table.recent. A key that a script has read is invalidated needlessly
	// if another key in the same bucket changes while the script runs. For a script of 2 ms at 100,000 writes per
	// second, the chance is 1 in 80.
	stripes = 1 << 14
)

// Table holds the tracked keys of a router. It is safe for concurrent use.
//
// Redis reads, tracks and changes a key on one thread. Here the response to a read and the changes of the key reach
// the router separately, in any order. Three rules ensure that a cached value never stays stale (F16, F17):
//
//  1. A key enters the table before its read is sent. A change that arrived earlier was committed before the read
//     began, so the read sees that change. A change that arrives later finds the key in the table.
//  2. A change only marks the key. The client's connection takes the marked keys while no read is in flight, so an
//     invalidation never overtakes the reply to the read.
//  3. In case of doubt, a key counts as changed. When the stream of changes stops or resumes, or a client's keys do
//     not fit, the client is told to drop its whole cache. While the stream is stopped, every read is invalidated at
//     once.
type Table struct {
	maxBytes   int
	seed       maphash.Seed
	prefixRoom budget.Shared // divides the memory for prefixes among the users

	mu       sync.Mutex
	current  bool              // all changes reach Apply without delay
	keys     map[string]*Entry // the head of each key's list of entries
	prefixes map[string]map[*Client]struct{}
	lengths  map[int]int // counts the prefixes of each length
	clients  map[*Client]struct{}
	// Changes are numbered as they arrive, and the field sequence is the last number. The field recent holds the
	// number of the last change in each hash bucket of keys.
	sequence Moment
	recent   []Moment

	keyBytes, prefixBytes int
	entries               int
	invalidations         int64
	flushes               [numCauses]int64
}

// Moment is a position in the sequence of changes that a table has received.
type Moment uint64

// Cause is why a client must drop its whole cache.
type Cause uint8

const (
	// Full means that the table had no room.
	Full Cause = iota
	// Interrupted means that changes may be missing.
	Interrupted
	// Connection means that the client's own commands or its permissions require the flush.
	Connection
	numCauses
)

// NewTable returns a table that does not receive changes yet. Tracked prefixes may take half of the given memory
// limit.
func NewTable(maxBytes int) *Table {
	return &Table{
		maxBytes: maxBytes, seed: maphash.MakeSeed(), keys: map[string]*Entry{}, prefixes: map[string]map[*Client]struct{}{},
		lengths: map[int]int{}, clients: map[*Client]struct{}{}, recent: make([]Moment, stripes),
		prefixRoom: budget.Shared{Max: int64(maxBytes / 2)},
	}
}

// PrefixRoom returns the memory budget for tracked prefixes, so that the caller can explain why AddPrefixes has
// refused.
func (t *Table) PrefixRoom() *budget.Shared { return &t.prefixRoom }

// SetCurrent says whether every change from now on will reach Apply without delay.
func (t *Table) SetCurrent(current bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current == current {
		return
	}
	t.current = current
	for c := range t.clients {
		t.flush(c, Interrupted)
	}
}

// RepeatFlush tells the clients with prefixes to drop their caches again, if the table is still not receiving all
// changes. Those clients may refill their caches through other connections, whose reads the table does not see.
func (t *Table) RepeatFlush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.clients {
		if !t.current && c.broadcast {
			t.flush(c, Interrupted)
		}
	}
}

// Apply marks the tracked keys that the given committed changes affect. It never waits for a client, and keeps no
// reference to the changes.
func (t *Table) Apply(changes []*kvpb.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.clients) == 0 {
		return
	}
	for _, change := range changes {
		t.sequence++
		*t.stripeOf(change.Key) = t.sequence
		t.addForPrefixes(change.Key)
		for e := t.keys[string(change.Key)]; e != nil; e = e.next {
			e.changes++
			e.newest = max(e.newest, change.Version)
			e.mark()
		}
	}
}

// The methods below need t.mu.

func (t *Table) stripeOf(key []byte) *Moment { return &t.recent[maphash.Bytes(t.seed, key)%stripes] }

// addForPrefixes adds a changed key for each client that tracks a prefix of the key. As in Redis, a prefix applies to
// every database, so the key is compared under the name that it would have in database 0.
func (t *Table) addForPrefixes(key []byte) {
	if len(t.lengths) == 0 {
		return
	}
	name := keyspace.InDatabase0(key)
	namespace, _, _ := keyspace.CutNamespace(name)
	for length := range t.lengths {
		// A prefix that is shorter than the namespace's prefix belongs to a client of the root namespace.
		if length > len(name) || length < len(namespace) {
			continue
		}
		for c := range t.prefixes[string(name[:length])] {
			t.add(c, key)
		}
	}
}

// add returns the entry of a client for a key, and creates the entry if necessary. It returns nil if the client is
// about to drop its whole cache, so that the key needs no entry.
func (t *Table) add(c *Client, key []byte) (e *Entry, added bool) {
	if e := c.keys[string(key)]; e != nil {
		return e, false
	}
	size := entryBytes + len(key)
	for !c.flushDue && t.keyBytes+t.prefixBytes+size > t.maxBytes {
		t.flush(t.largest(c), Full)
	}
	if c.flushDue {
		return nil, false
	}
	e = &Entry{client: c, next: t.keys[string(key)]}
	if e.next != nil {
		e.key = e.next.key
		e.next.previous = e
	} else {
		e.key = string(key)
	}
	t.keys[e.key] = e
	c.keys[e.key] = e
	c.mostKeys = max(c.mostKeys, len(c.keys))
	c.bytes += size
	t.keyBytes += size
	t.entries++
	return e, true
}

// largest chooses the client to flush when the table is full. It picks the user that holds the most memory, and then
// that user's largest client, so that no user or client can push out the others. If no client has keys, it returns
// its argument.
func (t *Table) largest(found *Client) *Client {
	var users budget.Shared
	for c := range t.clients {
		users.ForceAcquire(c.owner, c.bytes)
	}
	owner := users.Largest()
	for c := range t.clients {
		if c.owner == owner && c.bytes > 0 && (found.owner != owner || c.bytes > found.bytes) {
			found = c
		}
	}
	return found
}

func (t *Table) remove(e *Entry) {
	switch {
	case e.previous != nil:
		e.previous.next = e.next
	case e.next != nil:
		t.keys[e.key] = e.next
	default:
		delete(t.keys, e.key)
	}
	if e.next != nil {
		e.next.previous = e.previous
	}
	e.next, e.previous = nil, nil
	size := entryBytes + len(e.key)
	delete(e.client.keys, e.key)
	e.client.bytes -= size
	t.keyBytes -= size
	t.entries--
}

// flush tells a client to drop its whole cache. It frees the client's tracked keys at once, even if the connection is
// blocked.
func (t *Table) flush(c *Client, cause Cause) {
	if c.flushDue {
		return
	}
	t.removeKeys(c)
	t.flushes[cause]++
	c.flushDue = true
	c.signal()
}

func (t *Table) removeKeys(c *Client) {
	for _, e := range c.keys {
		t.remove(e)
	}
	c.keys = map[string]*Entry{}
	c.mostKeys = 0
	c.marked = nil
}

func (t *Table) addPrefix(c *Client, prefix string) {
	if t.prefixes[prefix] == nil {
		t.prefixes[prefix] = map[*Client]struct{}{}
		t.lengths[len(prefix)]++
	}
	t.prefixes[prefix][c] = struct{}{}
	t.prefixBytes += prefixBytes + len(prefix)
}

func (t *Table) removePrefix(c *Client, prefix string) {
	t.prefixBytes -= prefixBytes + len(prefix)
	t.prefixRoom.Release(c.owner, prefixBytes+len(prefix))
	delete(t.prefixes[prefix], c)
	if len(t.prefixes[prefix]) > 0 {
		return
	}
	delete(t.prefixes, prefix)
	t.lengths[len(prefix)]--
	if t.lengths[len(prefix)] == 0 {
		delete(t.lengths, len(prefix))
	}
}
