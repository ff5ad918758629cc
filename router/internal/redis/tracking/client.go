package tracking

import (
	"maps"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

const (
	// maxTakenBytes bounds the size of the invalidated keys that one call of Client.Take returns. The returned keys
	// may wait long for a slow connection, and the table's memory limit does not cover them.
	maxTakenBytes = 32 << 10
	// unknownVersion stands in for the version of a change if the real version is not known. It is higher than any
	// real version, so such a change always invalidates the client's cached value.
	unknownVersion = math.MaxUint64
)

// Client tracks the keys that the client on one connection may have cached. Only one goroutine at a time may call its
// methods.
type Client struct {
	table  *Table
	stream *Stream
	owner  string
	// In broadcast mode, the client is notified of every changed key that has one of its prefixes, even if it has not
	// read the key.
	broadcast bool
	prefixes  []string
	ready     chan struct{}

	// Guarded by table.mu.
	keys map[string]*Entry
	// mostKeys is the largest size that the map "keys" has reached. The map still holds memory for that many entries.
	mostKeys int
	marked   []*Entry // the entries of changed keys, in the order of their first changes
	bytes    int      // the memory that the client's tracked keys take
	// flushDue is true if the client must drop its whole cache. Client.Take reports that and clears the flag. While
	// the flag is set, no keys are tracked. Client.Close uses this effect to end all tracking.
	flushDue bool
}

// Entry is a key that one client may have cached.
type Entry struct {
	key            string
	client         *Client
	next, previous *Entry // link the entries that different clients have for the same key

	// shown is the key's version at the client's first read. Only newer changes invalidate the key. It is zero if the
	// key was absent or the version is unknown.
	//
	// Only the client's goroutine uses the fields "shown", "forced" and "own".
	shown uint64
	// forced is the version of a change that the router knows of before any store reports it. An example is the
	// client's own write. If the client has read an older version, the key is invalidated without waiting for the
	// report.
	forced uint64
	// own is the version of the client's last write to the key. The client already knows of that write, so the
	// store's report of it causes no further invalidation.
	own uint64
	// scripted is true if one of the client's scripts has read the key. Normally, a change is ignored if the client
	// has already read that version. But the script may have read an older version, so this flag turns that shortcut
	// off.
	scripted bool

	// changes counts the key's changes since Client.Take last collected the client's invalidations.
	changes int
	newest  uint64 // the highest version of the key that a store has reported as a change
	marked  bool
}

// NewClient starts tracking for a connection that has enabled CLIENT TRACKING. The owner is the user that is charged
// for the memory. The caller must close the result.
func (t *Table) NewClient(s *Stream, owner string, broadcast bool) *Client {
	c := &Client{table: t, stream: s, owner: owner, broadcast: broadcast, ready: make(chan struct{}, 1), keys: map[string]*Entry{}}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.clients == nil {
		s.clients = map[*Client]struct{}{}
	}
	s.clients[c] = struct{}{}
	t.clients[c] = struct{}{}
	return c
}

// Owner returns the user who is charged for the memory of the client's keys and prefixes.
func (c *Client) Owner() string { return c.owner }

// AddPrefixes starts to track the keys with the given prefixes. If the prefixes would exceed the user's share of
// memory, it adds none and returns false.
//
// A tracked prefix applies to all databases, but must be passed in its stored form for database 0. For example,
// "user:" in the namespace "shop" may be "{__ns:shop__}0:user:".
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

// Prefixes returns the key prefixes that the client tracks in broadcast mode, sorted. The caller must not modify the
// slice.
func (c *Client) Prefixes() []string { return c.prefixes }

// WillRead starts to track a key. Call it before sending the read. If the result is not nil, the caller may
// afterwards call its Show method with the version that was read. That avoids needless invalidations.
func (c *Client) WillRead(key []byte) *Entry {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if !c.stream.current {
		c.force(key, unknownVersion)
		return nil
	}
	if c.broadcast {
		return nil
	}
	if e, added := t.add(c, key); added {
		return e
	}
	// If the key was already tracked, the client may have an older version in its cache. Return nil, so that the
	// caller cannot call Entry.Show. That call would suppress invalidations up to the newly read version, and the old
	// value would stay cached.
	return nil
}

// Show records which version of the key the client has read, so that only newer changes invalidate the key. For
// example, the client may read version 7 before the store's notification of version 7 arrives. That notification
// should not invalidate the value.
func (e *Entry) Show(version uint64) {
	if !e.scripted {
		e.shown = version
	}
}

// Now returns a logical time. Pass it to HasRead later, which checks whether a key has changed since.
func (c *Client) Now() Moment {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	return c.table.sequence
}

// HasRead starts to track a key that was already read. Use it instead of WillRead if the key is not known beforehand,
// as in a script. "since" must be the result of calling c.Now before the read was sent. If the key may have changed
// since then, HasRead invalidates it.
func (c *Client) HasRead(key []byte, since Moment) {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case c.stream.current && c.broadcast:
	case c.stream.current && *t.stripeOf(key) <= since:
		if e, _ := t.add(c, key); e != nil {
			e.shown, e.scripted = 0, true
		}
	default:
		c.force(key, unknownVersion)
	}
}

// Wrote invalidates a key that the client itself has written, without waiting for the change to arrive from the
// store. The client's next read therefore cannot find the old value in its cache. Pass zero if the write's version is
// unknown.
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

// Ignore suppresses the invalidation for one of the client's own writes, given the key and the version that the write
// has produced.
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

// Flush records that the client must drop its whole cache. The next call of c.Take reports that.
func (c *Client) Flush() {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.table.flush(c, Connection)
}

// Ready returns a channel that is signaled when there may be invalidations for the client. Call c.Take to get them.
func (c *Client) Ready() <-chan struct{} { return c.ready }

// Due returns an upper bound on how many calls of c.Take are needed to collect the client's pending invalidations.
func (c *Client) Due() int {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if c.flushDue {
		return 1
	}
	return len(c.marked)
}

// Take returns a batch of keys that the client must drop from its cache, and stops tracking them. If the second
// result is true, the client must drop its whole cache instead. The third result is how many changed keys Take has
// examined.
//
// Call Take only when all of the client's reads have been answered, so that no invalidation overtakes a reply.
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
		// Remove the key's entry if it is no longer needed:
		//   - An ordinary client needs the entry until the key is invalidated.
		//   - In broadcast mode, the entry is kept only to suppress an invalidation for the client's own write. It
		//     can go once the store has reported that write, whose version is e.own.
		if (c.broadcast && e.own <= e.newest) || (!c.broadcast && isStale) {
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
	delete(c.stream.clients, c)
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
	return e.forced > e.shown || (e.changes > 0 && e.newest > e.shown && !onlyOwn)
}
