package rocks

import (
	"bytes"
	"runtime"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// iterator walks one snapshot of a family. It holds the family until Close.
type iterator struct {
	family *family
	read   *grocksdb.ReadOptions
	walk   *grocksdb.Iterator
	native unsafe.Pointer // the C object behind the grocksdb iterator
	pinner runtime.Pinner // pinner pins the bounds, which RocksDB reads for as long as the iterator exists.
	lower  []byte
	upper  []byte
	empty  bool // no key is within the bounds; RocksDB does not accept such bounds
	valid  bool
	row    row // the current row

	// The fields below decide whether the iterator can be reused (see keptIterators).
	commits   uint64 // the family's commit count just before the iterator was opened
	readBytes int    // bytes of values read since the iterator was last opened
}

var _ engine.Iterator = (*iterator)(nil)

func newIterator(f *family, lower, upper []byte) *iterator {
	it := unopened(f)
	it.bound(lower, upper)
	return it.open()
}

// newExport returns an iterator over a whole family that bypasses the block cache.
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
	// Ignore range deletions. Otherwise an iterator of RocksDB 7.8.3 silently skips a level whose next file it cannot
	// read. This is safe, because purgeRangeDeletions ensures that no space holds a range deletion.
	it.read.SetIgnoreRangeDeletions(true)
	return it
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

// reopen gives new bounds to an iterator that was kept for reuse. RocksDB reads the bounds again at each seek.
func (it *iterator) reopen(lower, upper []byte) {
	it.valid, it.row, it.readBytes = false, row{}, 0
	if len(lower) > cap(it.lower) || len(upper) > cap(it.upper) {
		it.pinner.Unpin()
		it.bound(lower, upper)
		return
	}
	// RocksDB reads the bounds from our buffers, so it must be told only if a length changes.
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

// Next and Prev do not move an iterator that is not valid: RocksDB would abort.
func (it *iterator) Next() bool { return it.valid && it.move(toNext, nil) }

func (it *iterator) Prev() bool { return it.valid && it.move(toPrev, nil) }

func (it *iterator) move(how movement, key []byte) bool {
	it.row = moveIterator(it.native, how, key)
	it.valid = !it.empty && it.row.valid
	it.readBytes += len(it.row.value)
	return it.valid
}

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
	if !it.row.failed {
		return nil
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
