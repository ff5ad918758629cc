package resp

import (
	"bytes"
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/reserved"
	"github.com/miruvor/miruvor/router/script"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	shaLength = 40
	// maxScriptBytes bounds each of the two lists of a scriptCache.
	maxScriptBytes = 32 << 20
	// scriptTTL is renewed when a script is used in the second half of it.
	scriptTTL = 60 * 24 * time.Hour
	// recheckEvery is how soon a router notices another router's SCRIPT FLUSH.
	recheckEvery = time.Second
	// A caller waits so long for the shard of the scripts. Then it goes on with the cache.
	shareWait   = 2 * time.Second
	recheckWait = 100 * time.Millisecond
)

// scriptCache holds compiled scripts. Routers share the sources through reserved keys. While
// their shard is unavailable, a router knows only the scripts that it has cached or is given.
type scriptCache struct {
	store Store

	mu    sync.Mutex
	bySHA map[string]*cachedScript
	// Two lists, so that generated EVAL scripts cannot evict those of SCRIPT LOAD.
	loaded, others scriptList
}

// scriptList has the most recently used script in front.
type scriptList struct {
	list.List
	bytes int
}

type cachedScript struct {
	*script.Script
	source []byte
	shared atomic.Bool // the cluster had it
	owned  atomic.Bool // this router created the key, and deletes it on eviction

	// Guarded by scriptCache.mu.
	checked time.Time
	list    *scriptList
	element *list.Element
}

func (s *cachedScript) bytes() int { return s.Size + len(s.source) + entryOverhead }

// add compiles and shares a source, unless it is cached. load is set for SCRIPT LOAD.
func (c *scriptCache) add(source []byte, load bool) (*script.Script, error) {
	s := c.cached(script.SHA(source), false)
	switch {
	case s == nil:
		compiled, err := script.Compile(source)
		if err != nil {
			return nil, err
		}
		s = &cachedScript{Script: compiled, source: bytes.Clone(source)}
	case !load:
		return s.Script, nil
	}
	c.insert(s, load)
	runFor(shareWait, func() { c.share(s) })
	return s.Script, nil
}

// find returns a script from the cache or the cluster, or nil. With recheck it always asks the cluster.
func (c *scriptCache) find(sha string, recheck bool) *script.Script {
	s := c.cached(sha, recheck)
	if s == nil {
		runFor(shareWait, func() { c.fetch(sha) })
		if s = c.cached(sha, false); s == nil {
			return nil
		}
	}
	return s.Script
}

// cached returns a script from the cache, unless the cluster has dropped it.
func (c *scriptCache) cached(sha string, recheck bool) *cachedScript {
	s, due := c.touch(sha)
	if s == nil || !due && !recheck {
		return s
	}
	limit := recheckWait
	if recheck {
		limit = shareWait
	}
	runFor(limit, func() { c.recheck(s) })
	s, _ = c.touch(sha)
	return s
}

// touch marks a script as used. due is set for one caller in each recheckEvery.
func (c *scriptCache) touch(sha string) (s *cachedScript, due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s = c.bySHA[sha]; s == nil {
		return nil, false
	}
	s.list.MoveToFront(s.element)
	if due = time.Since(s.checked) >= recheckEvery; due {
		s.checked = time.Now()
	}
	return s, due
}

func (c *scriptCache) recheck(s *cachedScript) {
	if !s.shared.Load() {
		c.share(s)
		return
	}
	switch got := c.get(s.SHA, true); {
	case got == nil: // unavailable
	case !got.Found:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.remove(s)
	case int64(got.TtlMs) < scriptTTL.Milliseconds()/2:
		c.share(s)
	}
}

func (c *scriptCache) fetch(sha string) {
	got := c.get(sha, false)
	if !got.GetFound() {
		return
	}
	if compiled, err := script.Compile(got.Value); err == nil && compiled.SHA == sha {
		s := &cachedScript{Script: compiled, source: bytes.Clone(got.Value)}
		s.shared.Store(true)
		c.insert(s, false)
	}
}

// share stores the source in the cluster. If that fails, the next recheck tries again.
func (c *scriptCache) share(s *cachedScript) {
	key := reserved.Script(s.SHA)
	put := write.Write{Op: shardcmd.Put, Key: key, Value: s.source, Expiry: within(scriptTTL.Milliseconds())}
	renew := write.Write{Op: shardcmd.Expire, Key: key, Expiry: put.Expiry}
	result := c.call(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{
		Compare: []*kvpb.Compare{{Key: key, Condition: absent()}},
		ThenOps: []*kvpb.TxnOp{write.ToTxn(put.Request())}, ElseOps: []*kvpb.TxnOp{write.ToTxn(renew.Request())},
	}}}).GetTxn()
	s.shared.Store(result != nil)
	if result.GetSucceeded() {
		s.owned.Store(true)
	}
}

// insert caches a script. Evicted ones leave the cluster too, which bounds what a router stores.
func (c *scriptCache) insert(s *cachedScript, load bool) {
	var evicted []*cachedScript
	c.mu.Lock()
	if old := c.bySHA[s.SHA]; old != nil {
		load = load || old.list == &c.loaded
		c.remove(old)
	}
	if s.list = &c.others; load {
		s.list = &c.loaded
	}
	for s.list.Len() > 0 && s.list.bytes+s.bytes() > maxScriptBytes {
		oldest := s.list.Back().Value.(*cachedScript)
		c.remove(oldest)
		evicted = append(evicted, oldest)
	}
	c.bySHA[s.SHA], s.element, s.checked = s, s.list.PushFront(s), time.Now()
	s.list.bytes += s.bytes()
	c.mu.Unlock()
	for _, old := range evicted {
		if old.owned.Load() {
			w := write.Write{Op: shardcmd.Delete, Key: reserved.Script(old.SHA)}
			c.store.StartInternal(w.Request(), func(*kvpb.Response) {}) // it expires otherwise
		}
	}
}

// remove drops a script from the cache. c.mu must be held.
func (c *scriptCache) remove(s *cachedScript) {
	if c.bySHA[s.SHA] == s {
		delete(c.bySHA, s.SHA)
		s.list.Remove(s.element)
		s.list.bytes -= s.bytes()
	}
}

func (c *scriptCache) flush() error {
	if err := c.store.DeleteInternal([]byte(reserved.Scripts)); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.bySHA {
		c.remove(s)
	}
	return nil
}

func (c *scriptCache) count() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int64(len(c.bySHA))
}

// get returns nil if the read fails.
func (c *scriptCache) get(sha string, omitValue bool) *kvpb.GetResponse {
	return c.call(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: reserved.Script(sha), OmitValue: omitValue}}}).GetGet()
}

func (c *scriptCache) call(r *kvpb.Request) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	c.store.StartInternal(r, func(response *kvpb.Response) { responses <- response })
	return <-responses
}

// runFor waits for f at most for limit. After that f continues in the background.
func runFor(limit time.Duration, f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(limit):
	}
}
