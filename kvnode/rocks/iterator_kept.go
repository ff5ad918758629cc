package rocks

import (
	"sync"
	"sync/atomic"
)

// keptIterators is a column family's pool of closed iterators over data keys, which later scans reuse. A short scan
// seeks once in every shard, and a new iterator costs more than that seek.
//
// An iterator shows the family as of the moment when the iterator was opened. So it is reused only if no commit to
// the family was in progress at that moment, and none has begun since.
//
// A pooled iterator pins memtables, table files and a block of each level. To limit that memory, expireKept (every
// keepFor) and boundKept destroy all pooled iterators, their number is bounded, and none is pooled while the block
// cache is full. Pooled iterators do not count as references to the family.
type keptIterators struct {
	// commits counts the commits that have begun and those in progress, in the same layout as a write counter in
	// hot.go.
	commits atomic.Uint64

	mu   sync.Mutex
	idle []*iterator
}

// lentIterator wraps a pooled iterator for one use, so that a second Close cannot affect the iterator's next user.
type lentIterator struct{ *iterator }

func (l *lentIterator) Close() {
	it := l.iterator
	if it == nil {
		return
	}
	l.iterator = nil
	f := it.family
	if !f.keep(it) {
		it.destroy()
	}
	f.Release()
}

// iterateData returns an iterator over data keys. It reuses a pooled iterator if it can.
func (f *family) iterateData(lower, upper []byte) *iterator {
	f.engine.checkCache()
	commits := f.kept.commits.Load()
	for it := f.takeKept(); it != nil; it = f.takeKept() {
		if it.commits == commits {
			f.Retain()
			it.reopen(lower, upper)
			return it
		}
		it.destroy()
	}
	it := newIterator(f, lower, upper)
	it.commits = commits
	return it
}

func (f *family) takeKept() *iterator {
	k := &f.kept
	k.mu.Lock()
	defer k.mu.Unlock()
	last := len(k.idle) - 1
	if last < 0 {
		return nil
	}
	it := k.idle[last]
	k.idle[last] = nil
	k.idle = k.idle[:last]
	f.engine.kept.Add(-1)
	return it
}

// keep adds an iterator that is being closed to the pool, if the iterator is reusable and the pool has room.
func (f *family) keep(it *iterator) bool {
	e, k := f.engine, &f.kept
	current := it.commits&unfinished == 0 && it.commits == k.commits.Load()
	if !current || it.row.failed || it.readBytes > maxKeptReadBytes || e.CacheFull() {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if f.dropped.Load() || len(k.idle) == maxKeptOfFamily || e.kept.Load() >= maxKept {
		return false
	}
	k.idle = append(k.idle, it)
	e.kept.Add(1)
	return true
}

// destroyKept destroys the family's pooled iterators.
func (f *family) destroyKept() {
	f.kept.mu.Lock()
	idle := f.kept.idle
	f.kept.idle = nil
	f.kept.mu.Unlock()
	f.engine.kept.Add(-int64(len(idle)))
	for _, it := range idle {
		it.destroy()
	}
}

// expireKept destroys the pooled iterators of all families. It runs at intervals of keepFor.
func (e *Engine) expireKept() {
	if e.kept.Load() > 0 {
		e.eachSpace((*family).destroyKept)
	}
}

// boundKept is called before each write. It destroys the pooled iterators whenever an eighth of the memtables' budget
// has been written. The iterators pin memtables even after a flush, and this bounds the extra memory. The caller
// holds e.gate.
func (e *Engine) boundKept(bytes int64) {
	if e.kept.Load() == 0 || e.keptOver.Add(bytes) < int64(e.config.DBWriteBufferBytes/8) {
		return
	}
	e.keptOver.Store(0)
	e.eachSpaceUnderGate((*family).destroyKept)
}

// beginCommit marks the pooled iterators as outdated. Call it before a write to RocksDB or an ingestion, and call
// endCommit afterwards, even after a failure.
func (k *keptIterators) beginCommit() { k.commits.Add(begun + 1) }

func (k *keptIterators) endCommit() { k.commits.Add(^uint64(0)) }

func (b *batch) beginCommit() {
	for _, f := range b.families {
		f.kept.beginCommit()
	}
}

func (b *batch) endCommit() {
	for _, f := range b.families {
		f.kept.endCommit()
	}
}

// CacheFull reports whether more than half of the block cache was pinned at the last check. Iterators pin blocks, and
// the indexes and filters of level 0 are pinned too. The cache cannot evict pinned blocks, so more of them could make
// it outgrow its size.
func (e *Engine) CacheFull() bool { return e.cacheFull.Load() }

// checkCache refreshes the result of CacheFull once in checkCacheEvery calls, or at every call while the cache is
// full.
func (e *Engine) checkCache() {
	if e.dataIterators.Add(1)%checkCacheEvery == 0 || e.CacheFull() {
		e.cacheFull.Store(e.options.cache.GetPinnedUsage() > e.config.BlockCacheBytes/2)
	}
}
