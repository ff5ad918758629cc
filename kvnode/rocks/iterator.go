package rocks

import (
	"bytes"
	"runtime"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// iterator reads a column family as it was at one moment. It holds a reference to the family until it is closed.
type iterator struct {
	family *family
	read   *grocksdb.ReadOptions
	walk   *grocksdb.Iterator
	native unsafe.Pointer // the C object behind the grocksdb iterator
	// pinner keeps the Go memory of it.lower and it.upper in place, because RocksDB holds pointers to it for as long
	// as the iterator exists.
	pinner runtime.Pinner
	lower  []byte
	upper  []byte
	empty  bool // true if lower >= upper; such bounds must not be passed to RocksDB
	valid  bool
	row    row // the key and value at the iterator's position

	progress engine.Progress
	// emptyRanges have no live key in the iterator's view of the data. It may be nil.
	emptyRanges *rangeSet

	// The fields below decide whether the iterator can be reused (see keptIterators).
	// commits is the column family's commit count from just before the iterator was opened. The iterator is outdated
	// once that count changes.
	commits   uint64
	readBytes int // bytes of values read since the iterator was last opened
}

var _ engine.Iterator = (*iterator)(nil)

func newIterator(f *family, lower, upper []byte) *iterator {
	it := unopened(f)
	it.bound(lower, upper)
	it.emptyRanges = f.empty.during(func() { it.openInSteps() })
	return it
}

// newExport returns an iterator over a whole column family. The iterator does not fill the block cache.
func newExport(f *family) *iterator {
	it := unopened(f)
	it.read.SetFillCache(false)
	it.read.SetReadaheadSize(exportReadahead)
	return it.open()
}

func unopened(f *family) *iterator {
	f.Retain()
	it := &iterator{family: f, read: grocksdb.NewDefaultReadOptions()}
	it.read.SetBackgroundPurgeOnIteratorCleanup(true) // so that a reader never has to delete obsolete files itself
	// Make the iterator ignore range deletions. No space holds any, because purgeRangeDeletions removes them at
	// startup. The option avoids a bug in RocksDB 7.8.3, whose iterator otherwise silently skips a level if it cannot
	// read that level's next file.
	it.read.SetIgnoreRangeDeletions(true)
	return it
}

// openInSteps makes RocksDB interrupt a move over many dead entries; see [iterator.resume]. The iterators of
// background work do without that, because no request waits for them.
func (it *iterator) openInSteps() *iterator {
	if canResume() {
		it.read.SetMaxSkippableInternalKeys(maxSkipped)
	}
	return it.open()
}

func (it *iterator) open() *iterator {
	it.walk = it.family.engine.db.NewIteratorCF(it.read, it.family.handle)
	it.native = *wrapped(it.walk)
	return it
}

func (it *iterator) bound(lower, upper []byte) {
	it.empty = upper != nil && bytes.Compare(lower, upper) >= 0
	if it.empty {
		return
	}
	if len(lower) > 0 {
		it.lower = it.pin(lower)
		it.read.SetIterateLowerBound(it.lower)
	}
	if len(upper) > 0 {
		it.upper = it.pin(upper)
		it.read.SetIterateUpperBound(it.upper)
	}
}

// reopen gives new bounds to an iterator that was kept for reuse. The bounds take effect at the next seek, so the
// RocksDB iterator need not be recreated.
func (it *iterator) reopen(lower, upper []byte) {
	it.valid, it.row, it.readBytes = false, row{}, 0
	if len(lower) > cap(it.lower) || len(upper) > cap(it.upper) {
		it.pinner.Unpin()
		it.bound(lower, upper)
		return
	}
	// Overwrite the bounds in place. RocksDB holds pointers to these buffers and sees the new bytes, so a bound must
	// be set again only if its length changes.
	if len(lower) != len(it.lower) {
		it.read.SetIterateLowerBound(it.lower[:len(lower)])
	}
	if len(upper) != len(it.upper) {
		it.read.SetIterateUpperBound(it.upper[:len(upper)])
	}
	it.lower = append(it.lower[:0], lower...)
	it.upper = append(it.upper[:0], upper...)
}

func (it *iterator) pin(key []byte) []byte {
	key = bytes.Clone(key)
	it.pinner.Pin(&key[0])
	return key
}

func (it *iterator) First() bool { return it.move(toFirst, nil) }

func (it *iterator) Last() bool { return it.move(toLast, nil) }

func (it *iterator) SeekGE(key []byte) bool { return it.move(toKeyOrNext, key) }

func (it *iterator) SeekLT(key []byte) bool {
	if it.upper != nil && bytes.Compare(it.upper, key) <= 0 {
		return it.Last()
	}
	if it.move(toKeyOrPrev, key) && bytes.Equal(it.Key(), key) {
		return it.Prev()
	}
	return it.valid
}

// Next moves to the next key. Like Prev, it first checks it.valid, because RocksDB aborts the process if an invalid
// iterator is moved.
func (it *iterator) Next() bool { return it.valid && it.move(toNext, nil) }

func (it *iterator) Prev() bool { return it.valid && it.move(toPrev, nil) }

func (it *iterator) move(how movement, key []byte) bool {
	if it.empty {
		return false
	}
	it.progress.Err = nil
	it.row = moveIterator(it.native, how, key)
	if it.row.failed {
		it.resume(how)
	}
	it.valid = it.row.valid && it.progress.Arrive(it.row.key)
	it.readBytes += len(it.row.value)
	return it.valid
}

func (it *iterator) OnProgress(report func(at []byte) error) { it.progress.Func = report }

func (it *iterator) Valid() bool { return it.valid }

func (it *iterator) Key() []byte {
	it.mustBeValid()
	return it.row.key
}

func (it *iterator) Value() []byte {
	it.mustBeValid()
	return it.row.value
}

func (it *iterator) mustBeValid() {
	invariant.True(it.valid, "rocks: key or value of an iterator that is not valid")
}

func (it *iterator) Err() error {
	if !it.row.failed || it.progress.Err != nil {
		return it.progress.Err
	}
	return it.family.readFault("iterate", it.walk.Err())
}

func (it *iterator) Close() {
	if it.walk == nil {
		return
	}
	it.destroy()
	it.family.Release()
}

func (it *iterator) destroy() {
	it.valid, it.row = false, row{}
	it.walk.Close()
	it.walk, it.native = nil, nil
	it.read.Destroy()
	it.pinner.Unpin()
}
