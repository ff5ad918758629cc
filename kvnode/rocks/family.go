package rocks

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// family is a reference-counted RocksDB column family, which stores one space. It implements engine.View. Reads need
// no lock.
type family struct {
	engine *Engine
	number uint32 // the number in the family's name
	// space is the space that the column family holds. In an unused (spare) family the value is engine.Local.
	space  engine.Space
	handle *grocksdb.ColumnFamilyHandle
	refs   atomic.Int64 // refs counts the references to the family, including one that the engine itself holds.
	// dropped is set when the family's space is dropped. A batch with writes to that space then fails to commit.
	dropped atomic.Bool

	keys       keyCount
	kept       keptIterators
	tombstones tombstones // tracks the deleted user keys
	empty      emptyRanges
	veil       veil

	// When the disk is nearly full, the engine compacts column families to free space. It starts with the family that
	// has the most deleted keys (f.deletions). It skips a family while f.reclaimed is true. That flag is set by the
	// compaction, and cleared by the next write.
	reclaimed atomic.Bool
	deletions atomic.Uint64
}

var _ engine.View = (*family)(nil)

func newFamily(e *Engine, number uint32, h *grocksdb.ColumnFamilyHandle) *family {
	f := &family{engine: e, number: number, handle: h}
	f.refs.Store(1)
	return f
}

func (f *family) Space() engine.Space { return f.space }

func (f *family) Retain() {
	invariant.True(f.refs.Add(1) > 1, "rocks: view of space %d retained after its last release", f.space)
	f.engine.held.Add(1)
}

func (f *family) Release() {
	f.unref()
	invariant.True(f.engine.held.Add(-1) >= 0, "rocks: more releases than holders")
}

// unref drops one reference to the family. Dropping the last reference destroys the handle. If the family has been
// removed, RocksDB then deletes its files.
func (f *family) unref() {
	left := f.refs.Add(-1)
	invariant.True(left >= 0, "rocks: view of space %d released more often than held", f.space)
	if left == 0 {
		f.destroyKept()
		f.handle.Destroy()
	}
}

func (f *family) Get(key []byte) ([]byte, bool, error) {
	if before := f.veil.retain(); before != nil {
		defer before.Release()
		return before.Get(key)
	}
	value, ok, err := f.getWith(f.engine.options.read, key)
	if f.veil.isDrawn() {
		return f.Get(key)
	}
	return value, ok, err
}

func (f *family) getWith(read *grocksdb.ReadOptions, key []byte) ([]byte, bool, error) {
	slice, err := f.engine.db.GetPinnedCF(read, f.handle, key)
	if err != nil {
		return nil, false, f.readFault("get", err)
	}
	if !slice.Exists() {
		return nil, false, nil
	}
	defer slice.Destroy()
	return append([]byte{}, slice.Data()...), true, nil
}

func (f *family) Iterate(lower, upper []byte) (engine.Iterator, error) {
	return f.veil.iterate(lower, upper, func() engine.Iterator {
		if f.space != engine.Local && f.engine.config.isData(lower) && bytes.Compare(lower, upper) < 0 {
			return &lentIterator{f.iterateData(lower, upper)}
		}
		return newIterator(f, lower, upper)
	})
}

func (f *family) Export() (engine.Iterator, error) {
	return f.veil.iterate(nil, nil, func() engine.Iterator { return newExport(f) })
}

// idle reports whether the engine has the only reference to the column family, so that no view, iterator or batch is
// using it.
func (f *family) idle() bool { return f.refs.Load() == 1 }

func (f *family) holdsKeys() (bool, error) {
	_, ok, err := f.lastKey()
	return ok, err
}

// blank reports whether the column family holds nothing, not even a tombstone. Only a blank family may be kept as a
// spare for a future space.
func (f *family) blank() bool {
	return f.property("rocksdb.num-entries-active-mem-table") == 0 &&
		f.property("rocksdb.num-entries-imm-mem-tables") == 0 &&
		f.property("rocksdb.live-sst-files-size") == 0
}

func (f *family) lastKey() (key []byte, ok bool, err error) {
	it, err := f.Iterate(nil, nil)
	if err != nil {
		return nil, false, err
	}
	defer it.Close()
	if it.Last() {
		return slices.Clone(it.Key()), true, nil
	}
	return nil, false, it.Err()
}

// compact compacts a key range, from the memtables down to the deepest level that has keys in the range. Other
// compactions may run at the same time. RocksDB's C API returns no error here. If the compaction fails, the next
// write reports the error.
func (f *family) compact(r grocksdb.Range, lastLevel grocksdb.BottommostLevelCompaction) {
	o := grocksdb.NewCompactRangeOptions()
	defer o.Destroy()
	o.SetExclusiveManualCompaction(false)
	o.SetBottommostLevelCompaction(lastLevel)
	f.engine.db.CompactRangeCFOpt(f.handle, r, o)
}

// suggestCompaction asks RocksDB to compact the files of a key range into the next level, in the background. RocksDB
// then also schedules any other compactions that are due.
func (f *family) suggestCompaction(r grocksdb.Range) {
	if err := f.engine.db.SuggestCompactRangeCF(f.handle, r); err != nil {
		f.engine.config.Log.Warn("RocksDB refused to schedule a compaction", "family", name(f.number), "cause", err)
	}
}
