package rocks

import "time"

const (
	// memtableCheckBytes are written between two checks, each of which asks every family.
	memtableCheckBytes = 1 << 20
	// maxFlushWait lets a write proceed, and report the error, if the flush has failed.
	maxFlushWait = time.Second
)

// awaitFlushes delays a write while the memtables exceed their budget by half. RocksDB starts
// flushes at the budget, but stops writes only per family: with many families and a slow disk,
// memtables would grow to several times the budget. The caller holds the gate.
func (e *Engine) awaitFlushes(bytes int) {
	if e.unchecked.Add(int64(bytes)) < memtableCheckBytes {
		return
	}
	for end := time.Now().Add(maxFlushWait); e.flushesLag() && time.Now().Before(end); {
		time.Sleep(2 * time.Millisecond) // RocksDB's C API does not signal the end of a flush
	}
	e.unchecked.Store(0)
}

func (e *Engine) flushesLag() bool {
	return e.sumOverSpaces("rocksdb.cur-size-all-mem-tables") > e.config.DBWriteBufferBytes*3/2 &&
		e.sumOverSpaces("rocksdb.num-immutable-mem-table") > 0
}

// sumOverSpaces is for holders of the gate, which must not take the lock of eachSpace.
func (e *Engine) sumOverSpaces(property string) (sum uint64) {
	for _, s := range e.Spaces() {
		if f, err := e.pin(s); err == nil {
			sum += f.property(property)
			f.Release()
		}
	}
	return sum
}
