package resp

import (
	"container/list"
	"sync"
	"time"
)

// maxScriptBytes bounds each of the two lists of a scriptCache.
const maxScriptBytes = 32 << 20

// scriptCache holds the scripts of one router. It is safe for concurrent use.
type scriptCache struct {
	mu    sync.Mutex
	bySHA map[string]*list.Element
	// Two lists, so that generated EVAL scripts cannot evict those of SCRIPT LOAD.
	loaded, others scriptList
	flushes        uint64
	flushingUntil  time.Time // other routers may still have flushed scripts
}

// scriptList has the most recently used script in front.
type scriptList struct {
	list.List
	bytes int
}

type cachedScript struct {
	sha      string
	source   []byte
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
	s := e.Value.(*cachedScript)
	c.listOf(s).MoveToFront(e)
	return *s, true
}

// put caches a script, unless there was a flush since get.
func (c *scriptCache) put(s cachedScript) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.flushes != c.flushes {
		return
	}
	if old := c.bySHA[s.sha]; old != nil {
		s.loaded = c.remove(old).loaded || s.loaded
	}
	l := c.listOf(&s)
	for l.Len() > 0 && l.bytes+s.bytes() > maxScriptBytes {
		c.remove(l.Back())
	}
	c.bySHA[s.sha] = l.PushFront(&s)
	l.bytes += s.bytes()
}

func (c *scriptCache) listOf(s *cachedScript) *scriptList {
	if s.loaded {
		return &c.loaded
	}
	return &c.others
}

// remove needs c.mu.
func (c *scriptCache) remove(e *list.Element) *cachedScript {
	s := e.Value.(*cachedScript)
	delete(c.bySHA, s.sha)
	c.listOf(s).Remove(e)
	c.listOf(s).bytes -= s.bytes()
	return s
}

// beginFlush empties the cache. The flush lasts until endFlush, at most for limit.
func (c *scriptCache) beginFlush(limit time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bySHA = map[string]*list.Element{}
	c.loaded = scriptList{}
	c.others = scriptList{}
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
