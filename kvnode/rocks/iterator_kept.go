package rocks

import (
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/engine"
)

// keptIterators is a column family's pool of idle iterators over user data. Later scans reuse them. This speeds up
// short scans: they seek only once in each shard, and creating an iterator costs more than a seek.
//
// An iterator sees the data as it was when the iterator was opened. So it is reused only if no commit to the family
// was in progress at that moment, and none has begun since.
//
// A pooled iterator prevents RocksDB from freeing memtables, table files and one cached block per level. These rules
// limit the cost:
//   - expireKept empties the pools at intervals of keepFor.
//   - boundKept empties them after a certain amount of writes.
//   - The pools have a maximum size, and accept no iterator while the block cache is full.
//
// Pooled iterators do not count as references to the family.
type keptIterators struct {
	// commits changes whenever a commit to the column family begins or ends, and so shows whether an iterator is
	// outdated. The low 20 bits count the commits in progress. The higher bits count all commits that have begun. The
	// constants for this layout are in hot.go.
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
	it.progress = engine.Progress{}
	f := it.family
	if !f.keep(it) {
		it.destroy()
	}
	f.Release()
}

// iterateData returns an iterator over user keys. It reuses a pooled iterator if it can.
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

// keep is called when an iterator is closed, and tries to keep it for reuse by a later scan. It returns false if the
// iterator is not reusable, if too many are kept already, or if the block cache is full.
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

// expireKept destroys the idle iterators that are kept for reuse, in all column families. It runs at intervals of
// keepFor.
func (e *Engine) expireKept() {
	if e.kept.Load() > 0 {
		e.eachSpace((*family).destroyKept)
	}
}

// Idle iterators are kept for reuse, but they hold flushed memtables in memory. boundKept limits that memory. It
// counts the bytes written, and destroys all idle iterators when the count reaches Config.DBWriteBufferBytes/8. Call
// it before each write, with e.gate held.
func (e *Engine) boundKept(bytes int64) {
	if e.kept.Load() == 0 || e.keptOver.Add(bytes) < int64(e.config.DBWriteBufferBytes/8) {
		return
	}
	e.keptOver.Store(0)
	e.eachSpaceUnderGate((*family).destroyKept)
}

// beginCommit prevents the reuse of the column family's existing iterators, which would not see the coming write.
// Call it before writing to RocksDB or ingesting files. Call endCommit afterwards, even after a failure.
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

// CacheFull reports whether unevictable blocks took more than half of the block cache at the last check. These are
// the blocks that open iterators use, and the indexes and filters of level 0. While the result is true, further
// iterators could push the cache over its size limit.
func (e *Engine) CacheFull() bool { return e.cacheFull.Load() }

// checkCache updates the flag that CacheFull returns. Normally only one in checkCacheEvery calls measures the block
// cache. While the flag is set, every call does.
func (e *Engine) checkCache() {
	if e.dataIterators.Add(1)%checkCacheEvery == 0 || e.CacheFull() {
		e.cacheFull.Store(e.options.cache.GetPinnedUsage() > e.config.BlockCacheBytes/2)
	}
}
