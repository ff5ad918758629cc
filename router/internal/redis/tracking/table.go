package tracking

import (
	"hash/maphash"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// entryBytes is the approximate memory needed to track one key for one client. It includes the space in the maps
	// Table.keys and Client.keys, but not the key's name.
	entryBytes = 240
	// prefixBytes is the approximate memory overhead of one tracked prefix.
	prefixBytes = 320
	// stripes is the number of hash buckets in Table.recent. Each bucket records when any of its keys last changed.
	//
	// If a script reads a key, and the key's bucket changes while the script runs, the key is invalidated. The change
	// may have been to another key. For a script of 2 ms at 100,000 writes per second, such a false alarm has a
	// chance of 1 in 80.
	stripes = 1 << 14
)

// Table records which keys a router's clients may have cached (CLIENT TRACKING). It is safe for concurrent use.
//
// In Redis, one thread handles all reads and writes, so their order is obvious. A router instead gets read responses
// and change notifications separately, in any order. Three rules ensure that a cached value never stays stale (F16,
// F17):
//
//  1. A key enters the table before its read is sent. A change that arrived earlier was committed before the read
//     began, so the read sees that change. A change that arrives later finds the key in the table.
//  2. A change is not sent to the client at once, but only noted in the table. The client's connection collects the
//     changed keys while no read is in flight. An invalidation thus never overtakes the reply to a read.
//  3. In case of doubt, a key counts as changed. A client must drop its whole cache when its stream of changes stops
//     or resumes, or when its keys do not fit. While the stream is stopped, every read is invalidated at once.
type Table struct {
	maxBytes int
	seed     maphash.Seed
	// prefixRoom limits the memory for the key prefixes that clients track in broadcast mode. Each user gets a share
	// of it.
	prefixRoom budget.Shared

	mu       sync.Mutex
	keys     map[string]*Entry // for each key, a linked list with one Entry per client that tracks it
	prefixes map[string]map[*Client]struct{}
	// lengths counts the tracked prefixes of each length, to speed up matching. For example, if all prefixes have 3
	// or 5 bytes, a changed key needs only two lookups.
	lengths map[int]int
	clients map[*Client]struct{}
	// These fields tell Client.HasRead whether a key may have changed since a given moment. Changes are numbered as
	// they arrive, and "sequence" is the latest number. Keys are hashed into buckets, and "recent" holds the number
	// of each bucket's latest change.
	sequence Moment
	recent   []Moment

	keyBytes, prefixBytes int
	entries               int
	invalidations         int64
	flushes               [numCauses]int64
}

// Stream stands for one stream of key changes from the stores, which has all keys that its clients may read. Its
// failure concerns no other client. The zero value is a stream that has not started. Table.mu guards the fields.
type Stream struct {
	current bool // the stream is working and up to date
	clients map[*Client]struct{}
}

// Moment is a logical time: the number of key changes that the Table has processed so far.
type Moment uint64

// Cause is why a client must drop its whole cache.
type Cause uint8

const (
	// Full means that the router had no memory left for tracking more keys.
	Full Cause = iota
	// Interrupted means that the router may have missed some changes of keys.
	Interrupted
	// Connection means that the reason to drop the cache lies with the client itself: one of its commands, or its
	// permissions. Other clients are not affected.
	Connection
	numCauses
)

// NewTable returns an empty table of tracked keys. The table uses at most maxBytes of memory, and at most half of
// that for tracked prefixes.
func NewTable(maxBytes int) *Table {
	return &Table{
		maxBytes: maxBytes, seed: maphash.MakeSeed(), keys: map[string]*Entry{}, prefixes: map[string]map[*Client]struct{}{},
		lengths: map[int]int{}, clients: map[*Client]struct{}{}, recent: make([]Moment, stripes),
		prefixRoom: budget.Shared{Max: int64(maxBytes / 2)},
	}
}

// PrefixRoom returns the memory budget for the key prefixes. If Client.AddPrefixes fails, the caller uses this budget
// to word the error message.
func (t *Table) PrefixRoom() *budget.Shared { return &t.prefixRoom }

// SetCurrent tells the table whether a stream of key changes is working and up to date. Clients miss invalidations
// while their stream is down. So they must drop their caches when it stops, and again when it resumes.
func (t *Table) SetCurrent(s *Stream, current bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.current == current {
		return
	}
	s.current = current
	for c := range s.clients {
		t.flush(c, Interrupted)
	}
}

// RepeatFlush tells the clients in broadcast mode to drop their caches, if their stream of key changes is down.
//
// Its clients dropped their caches when the stream stopped. But a broadcast client may since have refilled its cache
// through other connections, whose reads are not tracked. Only another flush invalidates those values.
func (t *Table) RepeatFlush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.clients {
		if !c.stream.current && c.broadcast {
			t.flush(c, Interrupted)
		}
	}
}

// Apply takes committed changes, and marks each changed key for invalidation in every client that tracks it. It never
// waits for a client, and keeps no reference to the changes.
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

// addForPrefixes creates an Entry for a changed key in each client that tracks a prefix of the key. As in Redis, a
// prefix applies to every database, so the key is matched as if it were in database 0.
func (t *Table) addForPrefixes(key []byte) {
	if len(t.lengths) == 0 || functionkey.Is(key) {
		return
	}
	name := keyspace.InDatabase0(key)
	namespace, _, _ := keyspace.CutNamespace(name)
	for length := range t.lengths {
		// The stored key begins with its namespace, as in "__ns:shop__:". Skip tracked prefixes that are shorter than
		// this beginning, such as "_". They belong to clients of the root namespace, which must not be told about
		// other namespaces' keys.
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

// largest chooses the client that must drop its cache when the memory for tracked keys is full. It picks the user
// that holds the most memory, and then that user's largest client, so that no user or client can push out the others.
// If no client has keys, it returns its argument.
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
