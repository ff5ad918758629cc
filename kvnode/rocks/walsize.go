package rocks

import (
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// fitWALToDisk shortens the write-ahead log as the disk fills, by flushing memtables. A long log needs much free
// space for two reasons. Its data must still be written to table files. And if a crash corrupts it, the store saves a
// copy before repairing it.
func (e *Engine) fitWALToDisk() {
	space, err := e.config.ownSpace()
	if err == nil && space.Below(freePerWALByte*e.config.MaxTotalWALBytes) && !e.flushing() {
		limit := max(space.FreeBytes/freePerWALByte, smallWALBytes)
		if reserve := e.config.reserve; space.Below(reserve.Tight()) {
			limit = max(space.FreeBytes, reserve.Low()) / freePerWALByte
		}
		e.releaseWALAbove(limit)
	}
}

// shortenReplay flushes the memtables if the write-ahead log is long, so that the next start need not replay it.
func (e *Engine) shortenReplay() {
	if !e.releaseWALAbove(smallWALBytes) {
		return
	}
	for end := time.Now().Add(maxClosingFlushWait); e.flushing() && time.Now().Before(end); {
		time.Sleep(flushPollInterval) // poll, because RocksDB's C API does not signal when a flush ends
	}
}

// releaseWALAbove shortens the write-ahead log if it exceeds the given size. It starts to flush all column families,
// after which RocksDB no longer needs the old log files. It reports whether it has started the flushes. If the disk
// has no room for them, it does nothing, because a failed flush stops the store.
func (e *Engine) releaseWALAbove(limit uint64) bool {
	if e.config.MaxTotalWALBytes <= limit || walBytesIn(e.config.Dir) <= limit {
		return false
	}
	e.gate.RLock()
	defer e.gate.RUnlock()
	if e.writable() != nil || e.config.needRoom(e.sumOverSpaces("rocksdb.cur-size-all-mem-tables")+manifestRoomBytes) != nil {
		return false
	}
	for _, f := range e.writtenFamilies() {
		f.startFlush()
	}
	return true
}

func (e *Engine) flushing() (found bool) {
	e.ifOpen(func() {
		found = slices.ContainsFunc(e.writtenFamilies(), func(f *family) bool {
			return f.property("rocksdb.num-immutable-mem-table") > 0
		})
	})
	return found
}

// writtenFamilies returns all column families except the unused spares. The families stay valid while the caller
// holds e.gate.
func (e *Engine) writtenFamilies() []*family {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return slices.Concat([]*family{e.own}, e.pendingDrop, slices.Collect(maps.Values(e.spaces)))
}

// walBytesIn returns the total size of the write-ahead logs in a directory. It ignores errors, because RocksDB may
// delete a log at any time. If the disk has a real problem, RocksDB reports it.
func walBytesIn(dir string) (total uint64) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), ".log") {
			continue
		}
		if info, err := entry.Info(); err == nil {
			total += uint64(info.Size())
		}
	}
	return total
}
