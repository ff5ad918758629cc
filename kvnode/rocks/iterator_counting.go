package rocks

import (
	"runtime"

	"github.com/linxGnu/grocksdb"
)

// countingIterator iterates over a range of a column family's keys, bypassing the block cache, and counts the
// tombstones that it steps over. RocksDB keeps that count per thread, so the goroutine stays on its thread until
// Close.
type countingIterator struct {
	*iterator
	perf *grocksdb.PerfContext
}

func newCountingIterator(f *family, within grocksdb.Range) countingIterator {
	runtime.LockOSThread()
	it := unopened(f)
	it.read.SetFillCache(false)
	it.bound(within.Start, within.Limit)
	s := countingIterator{it.open(), grocksdb.NewPerfContext()}
	s.perf.Reset()
	return s
}

// window visits up to windowKeys keys, beginning with the current key. It returns how many tombstones the iterator
// has skipped since the previous call.
func (s countingIterator) window(visit func(key []byte)) (tombstones uint64) {
	for n := 0; n < windowKeys && s.Valid(); n++ {
		visit(s.Key())
		s.Next()
	}
	defer s.perf.Reset()
	return s.perf.Metric(deletesSkipped)
}

func (s countingIterator) Close() {
	s.perf.Destroy()
	s.iterator.Close()
	runtime.UnlockOSThread()
}
