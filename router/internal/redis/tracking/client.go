package tracking

import (
	"maps"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

const (
	// maxTakenBytes bounds the size of the keys that one call of Client.Take returns. Those keys have left the table,
	// and may have to wait for a slow connection.
	maxTakenBytes = 32 << 10
	// unknownVersion stands for a change whose version is not known. It is higher than every version that a read
	// returns.
	unknownVersion = math.MaxUint64
)

// Client tracks the keys that the client on one connection may have cached. Only one goroutine at a time may call its
// methods.
type Client struct {
	table *Table
	owner string
	// In broadcast mode, the client is notified of every changed key that has one of its prefixes, even if it has not
	// read the key.
	broadcast bool
	prefixes  []string
	ready     chan struct{}

	// Guarded by table.mu.
	keys map[string]*Entry
	// mostKeys is the largest size that the map in the field keys has reached. The map still holds memory for that
	// many entries.
	mostKeys int
	marked   []*Entry // the entries of changed keys, in the order of their first changes
	bytes    int      // the memory that the client's tracked keys take
	// flushDue is set if the client must drop its whole cache. No key is tracked until Take has reported the flush.
	// Close sets this field too.
	flushDue bool
}

// Entry is a key that one client may have cached.
type Entry struct {
	key            string
	client         *Client
	next, previous *Entry // link the entries that different clients have for the same key

	// The next three fields are versions of the key. Only the client's goroutine uses them.
	// shown is the version that the first read returned. It is zero if the key was absent or the version is unknown.
	shown  uint64
	forced uint64 // a version that counts as a change, although Apply may not have seen it
	own    uint64 // the version of the client's last write, which is not to be reported
	// scripted is set if a script has read the key. The field shown then stays zero, because the script may have seen
	// an older version than a plain read returns.
	scripted bool

	// These fields describe the changes of the key since the last Take.
	changes int
	newest  uint64 // the highest version among those changes
	marked  bool
}

// NewClient returns a client, which must be closed.
func (t *Table) NewClient(owner string, broadcast bool) *Client {
	c := &Client{table: t, owner: owner, broadcast: broadcast, ready: make(chan struct{}, 1), keys: map[string]*Entry{}}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clients[c] = struct{}{}
	return c
}

// Owner returns the user who is charged for the memory of the client's keys and prefixes.
func (c *Client) Owner() string { return c.owner }

// AddPrefixes adds all of the prefixes, or none if they exceed the user's share of memory. Each must be a prefix of
// full keys, as stored, in database 0.
func (c *Client) AddPrefixes(prefixes []string) bool {
	t, size := c.table, 0
	for _, prefix := range prefixes {
		size += prefixBytes + len(prefix)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.prefixRoom.TryAcquire(c.owner, size) {
		return false
	}
	for t.keyBytes+t.prefixBytes+size > t.maxBytes {
		t.flush(t.largest(c), Full)
	}
	for _, prefix := range prefixes {
		at, has := slices.BinarySearch(c.prefixes, prefix)
		if has {
			t.prefixRoom.Release(c.owner, prefixBytes+len(prefix))
			continue
		}
		c.prefixes = slices.Insert(c.prefixes, at, prefix)
		t.addPrefix(c, prefix)
	}
	return true
}

// Prefixes returns the prefixes, sorted. They must not be changed.
func (c *Client) Prefixes() []string { return c.prefixes }

// WillRead starts to track a key, and must be called before the read is sent. If WillRead returns an entry, the
// caller may call the entry's method Show with the version that the read returns.
func (c *Client) WillRead(key []byte) *Entry {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.current {
		c.force(key, unknownVersion)
		return nil
	}
	if c.broadcast {
		return nil
	}
	if e, added := t.add(c, key); added {
		return e
	}
	return nil // the client may still cache the older version from an earlier read
}

// Show records the version that the read has returned. Changes up to that version are not reported to the client.
// Otherwise a read that follows a write would often be invalidated by that very write.
func (e *Entry) Show(version uint64) {
	if !e.scripted {
		e.shown = version
	}
}

// Now returns the table's current position in the stream of changes, to be passed to HasRead later.
func (c *Client) Now() Moment {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.table.sequence
}

// HasRead starts to track a key that was already read. It is used instead of WillRead if the key is not known
// beforehand, as in a script. The argument since must come from a call of Now before the read was sent. If the key
// may have changed after that call, it counts as changed.
func (c *Client) HasRead(key []byte, since Moment) {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.current && c.broadcast:
	case t.current && *t.stripeOf(key) <= since:
		if e, _ := t.add(c, key); e != nil {
			e.shown, e.scripted = 0, true
		}
	default:
		c.force(key, unknownVersion)
	}
}

// Wrote invalidates a key that the client itself has written, without waiting for the change to arrive from the
// store. The client's next read therefore cannot find the old value in its cache. The argument version is zero if the
// write's version is unknown.
func (c *Client) Wrote(key []byte, version uint64) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if !c.tracks(key) {
		return
	}
	if version == 0 {
		c.force(key, unknownVersion)
	} else if e := c.force(key, version); e != nil {
		e.own = version
	}
}

// Ignore keeps the change with exactly this version from being reported. The change must come from the client's own
// write.
func (c *Client) Ignore(key []byte, version uint64) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if !c.tracks(key) {
		return
	}
	if e, _ := c.table.add(c, key); e != nil {
		e.own = version
	}
}

// Flush makes the next Take report that the whole cache must be dropped.
func (c *Client) Flush() {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.table.flush(c, Connection)
}

// Ready is signaled when Take may have something to report.
func (c *Client) Ready() <-chan struct{} { return c.ready }

// Due returns an upper bound for the calls of Take that are needed to report all keys that are now marked as changed.
func (c *Client) Due() int {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if c.flushDue {
		return 1
	}
	return len(c.marked)
}

// Take returns some stale keys and stops tracking them, or reports that all keys must be dropped. The result looked
// is the number of changed keys that Take has processed. No read of the client may be in flight or unanswered.
func (c *Client) Take() (stale []string, all bool, looked int) {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.flushDue {
		c.flushDue = false
		return nil, true, 0
	}
	for size := 0; looked < len(c.marked) && size < maxTakenBytes; looked++ {
		e := c.marked[looked]
		c.marked[looked] = nil
		size += entryBytes + len(e.key)
		isStale := e.stale()
		if isStale {
			stale = append(stale, e.key)
		}
		e.changes, e.forced, e.marked = 0, 0, false
		// A broadcast client tracks keys by prefix. It needs an entry only until the change from its own write has
		// arrived.
		if c.broadcast && e.own <= e.newest || !c.broadcast && isStale {
			t.remove(e)
		}
	}
	c.marked = c.marked[looked:]
	t.invalidations += int64(len(stale))
	c.trim()
	return stale, false, looked
}

// Close removes the client. It reports whether the client may have cached something.
func (c *Client) Close() (mayCache bool) {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	mayCache = c.broadcast || c.flushDue || len(c.keys) > 0
	t.removeKeys(c)
	for _, prefix := range c.prefixes {
		t.removePrefix(c, prefix)
	}
	c.prefixes = nil
	c.flushDue = true
	delete(t.clients, c)
	return mayCache
}

// The methods below need table.mu.

func (c *Client) tracks(key []byte) bool {
	if !c.broadcast {
		return c.keys[string(key)] != nil
	}
	name := keyspace.InDatabase0(key)
	return slices.ContainsFunc(c.prefixes, func(prefix string) bool {
		return len(prefix) <= len(name) && string(name[:len(prefix)]) == prefix
	})
}

func (c *Client) force(key []byte, version uint64) *Entry {
	e, _ := c.table.add(c, key)
	if e != nil {
		e.forced = max(e.forced, version)
		e.mark()
	}
	return e
}

// trim frees the memory that a map or a slice keeps after it has shrunk.
func (c *Client) trim() {
	if len(c.marked) == 0 {
		c.marked = nil
	}
	if c.mostKeys > 64 && len(c.keys) < c.mostKeys/4 {
		c.keys = maps.Collect(maps.All(c.keys))
		c.mostKeys = len(c.keys)
	}
}

func (c *Client) signal() {
	select {
	case c.ready <- struct{}{}:
	default:
	}
}

func (e *Entry) mark() {
	if !e.marked {
		e.marked = true
		e.client.marked = append(e.client.marked, e)
		e.client.signal()
	}
}

func (e *Entry) stale() bool {
	onlyOwn := e.changes == 1 && e.newest == e.own
	return e.forced > e.shown || e.changes > 0 && e.newest > e.shown && !onlyOwn
}
