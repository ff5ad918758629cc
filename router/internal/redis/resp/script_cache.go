package resp

import (
	"sync"
	"time"
)

// scriptCache holds the scripts of one router. It is safe for concurrent use.
type scriptCache struct {
	mu    sync.Mutex
	bySHA map[string]*lruItem[cachedScript]
	// Two lists, so that generated EVAL scripts cannot evict those of SCRIPT LOAD.
	loaded, others sharedLRU[cachedScript]
	flushes        uint64
	flushingUntil  time.Time // other routers may still have flushed scripts
}

type cachedScript struct {
	sha      string
	source   []byte
	owner    string          // the user that brought it into its list
	compiled *compiledScript // nil until this router needs it
	loaded   bool            // by SCRIPT LOAD
	flushes  uint64          // of the cache, when the script was looked up
}

func (s *cachedScript) bytes() int {
	if s.compiled == nil {
		return entryOverhead + len(s.source)
	}
	return entryOverhead + len(s.source) + s.compiled.Size
}

// get marks a script as used. The caller may complete the result and put it, also after a miss.
func (c *scriptCache) get(sha string) (_ cachedScript, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.bySHA[sha]
	if e == nil {
		return cachedScript{sha: sha, flushes: c.flushes}, false
	}
	c.listOf(&e.value).moveToFront(e)
	return e.value, true
}

// put caches a script, unless there was a flush since get.
func (c *scriptCache) put(s cachedScript) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.flushes != c.flushes {
		return
	}
	if old := c.bySHA[s.sha]; old != nil {
		c.remove(old)
		if old.value.loaded {
			s.loaded, s.owner = true, old.owner
		}
	}
	l := c.listOf(&s)
	for l.weight() > 0 && l.weight()+s.bytes() > maxScriptBytes {
		c.remove(l.victim())
	}
	c.bySHA[s.sha] = l.push(s.owner, s, s.bytes())
}

func (c *scriptCache) listOf(s *cachedScript) *sharedLRU[cachedScript] {
	if s.loaded {
		return &c.loaded
	}
	return &c.others
}

// remove needs c.mu.
func (c *scriptCache) remove(e *lruItem[cachedScript]) {
	delete(c.bySHA, e.value.sha)
	c.listOf(&e.value).remove(e)
}

// beginFlush empties the cache. The flush lasts until endFlush, at most for limit.
func (c *scriptCache) beginFlush(limit time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bySHA = map[string]*lruItem[cachedScript]{}
	c.loaded = sharedLRU[cachedScript]{}
	c.others = sharedLRU[cachedScript]{}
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
