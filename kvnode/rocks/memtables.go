package rocks

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// boundMemtables limits the total memory of the memtables, and runs before the batch b is written. It starts a flush
// when the memtables reach 125 % of Config.DBWriteBufferBytes. Above 150 % it also delays the batch. The caller holds
// e.gate.
//
// RocksDB itself starts flushes at 100 %, but that is not enough, for two reasons:
//   - RocksDB does not count a memtable's index, which doubles the size of small entries.
//   - RocksDB stops writes only when a single column family is over its limit. With many families and a slow disk,
//     the total would grow to several times the configured size.
func (e *Engine) boundMemtables(b *batch) {
	interval := int64(min(memtableCheckBytes, e.config.DBWriteBufferBytes/checksPerBudget))
	bytes := int64(b.bytes + b.writes*entryOverheadBytes)
	e.boundKept(bytes)
	if e.unchecked.Add(bytes) < interval {
		return
	}
	e.startFlushes()
	for end := time.Now().Add(e.config.flushWait); e.flushesLag() && time.Now().Before(end); {
		time.Sleep(flushPollInterval) // poll, because RocksDB's C API does not signal when a flush ends
	}
	e.unchecked.Store(0)
}

// startFlushes starts flushes if the memtables together exceed 125 % of Config.DBWriteBufferBytes. It picks the
// largest memtables first, and stops once the remaining ones fit within that limit.
func (e *Engine) startFlushes() {
	if !e.switching.TryLock() {
		return
	}
	defer e.switching.Unlock()
	const active = "rocksdb.cur-size-active-mem-table"
	total, limit := e.sumOverSpaces(active), e.config.DBWriteBufferBytes*5/4
	if total <= limit {
		return
	}
	sizes := map[engine.Space]uint64{}
	e.eachSpaceUnderGate(func(f *family) { sizes[f.space] = f.property(active) })
	largestFirst := func(a, b engine.Space) int { return cmp.Compare(sizes[b], sizes[a]) }
	for _, s := range slices.SortedFunc(maps.Keys(sizes), largestFirst) {
		if total <= limit {
			break
		}
		if f, err := e.pin(s); err == nil {
			f.startFlush()
			f.Release()
		}
		total -= min(total, sizes[s])
	}
}

// startFlush starts flushing the column family's memtable, and does not wait for the result. It skips the flush if
// level 0 has too many files, or if an earlier flush is unfinished. RocksDB might otherwise block the call to avoid a
// write stall.
func (f *family) startFlush() {
	files, _ := strconv.Atoi(f.engine.db.GetPropertyCF("rocksdb.num-files-at-level0", f.handle))
	if files >= crowdedLevel0 || f.property("rocksdb.num-immutable-mem-table") > 0 {
		return
	}
	o := grocksdb.NewDefaultFlushOptions()
	defer o.Destroy()
	o.SetWait(false)
	_ = f.engine.db.FlushCF(f.handle, o) // if this fails, the next write reports the fault
}

func (e *Engine) flushesLag() bool { return e.flushesLagAbove(e.config.DBWriteBufferBytes * 3 / 2) }

func (e *Engine) flushesLagAbove(bytes uint64) bool {
	return e.sumOverSpaces("rocksdb.cur-size-all-mem-tables") > bytes &&
		e.sumOverSpaces("rocksdb.num-immutable-mem-table") > 0
}

func (e *Engine) sumOverSpaces(property string) (sum uint64) {
	e.eachSpaceUnderGate(func(f *family) { sum += f.property(property) })
	return sum
}

// eachSpaceUnderGate visits the column family of each space, for callers that hold e.gate. They cannot use eachSpace,
// which would take e.upkeep in the wrong lock order.
func (e *Engine) eachSpaceUnderGate(visit func(*family)) {
	for _, s := range e.Spaces() {
		if f, err := e.pin(s); err == nil {
			visit(f)
			f.Release()
		}
	}
}
