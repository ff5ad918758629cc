package eval

import (
	"sync"
	"time"

	"github.com/miruvor/miruvor/router/internal/tenant/fairlru"
)

// scriptCache holds the scripts of one router. It is safe for concurrent use.
//
// Compiling a script or fetching it from another router is slow, so callers do it without the cache's lock. A caller
// copies an entry with scriptCache.get, fills it in, and stores it with scriptCache.put. If a SCRIPT FLUSH came
// between those two calls, the entry is not stored.
type scriptCache struct {
	// maxBytes bounds the size of the scripts from SCRIPT LOAD, and separately the size of all other scripts.
	maxBytes int

	mu    sync.Mutex
	bySHA map[string]*fairlru.Item[cachedScript]
	// The list "loaded" has the scripts from SCRIPT LOAD, and "others" has the rest. Each list is in eviction order.
	// With a single list, a flood of one-off EVAL scripts could evict the scripts from SCRIPT LOAD.
	loaded, others fairlru.List[cachedScript]
	// lent is the memory that the libraries of functions take from the list "others".
	lent int
	// flushes counts how often the cache has been emptied.
	flushes uint64
	// flushingUntil lies in the future while a SCRIPT FLUSH is under way. Other routers may then still have the
	// flushed scripts, so this router must not fetch scripts from them.
	flushingUntil time.Time
}

type cachedScript struct {
	sha    string
	source []byte
	// owner is the user who added the script. The script counts towards that user's share of the cache.
	owner string
	// compiled is nil until a client of this router loads or calls the script.
	compiled *Script
	// loaded is set if the script has come from SCRIPT LOAD.
	loaded bool
	// flushes is the cache's flush count at the time when scriptCache.get returned this entry. scriptCache.put uses
	// it to detect a SCRIPT FLUSH since then.
	flushes uint64
}

func (s *cachedScript) bytes() int {
	if s.compiled == nil {
		return cacheEntryBytes + len(s.source)
	}
	return cacheEntryBytes + len(s.source) + s.compiled.Size
}

// get returns a copy of a script's entry, and marks the script as recently used. After a miss it returns an entry
// without a source. In both cases the caller may fill in the source or the compiled script, and store the entry with
// c.put.
func (c *scriptCache) get(sha string) (_ cachedScript, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	item := c.bySHA[sha]
	if item == nil {
		return cachedScript{sha: sha, flushes: c.flushes}, false
	}
	c.listOf(&item.Value).MoveToFront(item)
	return item.Value, true
}

// put stores a script in the cache, and evicts others to make space. s must come from c.get. If the cache has been
// flushed since that call, put does nothing.
//
// If SCRIPT LOAD has already cached the script, the script still counts as loaded by the original user.
func (c *scriptCache) put(s cachedScript) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.flushes != c.flushes {
		return
	}
	if old := c.bySHA[s.sha]; old != nil {
		c.remove(old)
		if old.Value.loaded {
			s.loaded, s.owner = true, old.Value.owner
		}
	}
	l := c.listOf(&s)
	c.evictFor(l, s.bytes())
	c.bySHA[s.sha] = l.Push(s.owner, s, s.bytes())
}

// lend sets c.lent. The scripts that make way are those that a client sends again with each EVAL.
func (c *scriptCache) lend(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lent = bytes
	c.evictFor(&c.others, 0)
}

// The caller holds c.mu.
func (c *scriptCache) evictFor(l *fairlru.List[cachedScript], bytes int) {
	if l == &c.others {
		bytes += c.lent
	}
	for l.Weight() > 0 && l.Weight()+bytes > c.maxBytes {
		c.remove(l.Victim())
	}
}

func (c *scriptCache) listOf(s *cachedScript) *fairlru.List[cachedScript] {
	if s.loaded {
		return &c.loaded
	}
	return &c.others
}

// The caller holds c.mu.
func (c *scriptCache) remove(item *fairlru.Item[cachedScript]) {
	delete(c.bySHA, item.Value.sha)
	c.listOf(&item.Value).Remove(item)
}

// beginFlush empties the cache. The flush counts as under way until endFlush is called or the given duration has
// passed.
func (c *scriptCache) beginFlush(limit time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bySHA = map[string]*fairlru.Item[cachedScript]{}
	c.loaded = fairlru.List[cachedScript]{}
	c.others = fairlru.List[cachedScript]{}
	c.flushes++
	c.flushingUntil = time.Now().Add(limit)
}

func (c *scriptCache) endFlush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushingUntil = time.Time{}
}

func (c *scriptCache) flushing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.flushingUntil)
}

func (c *scriptCache) count() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int64(len(c.bySHA))
}
