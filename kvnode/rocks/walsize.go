package rocks

import (
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// fitWALToDisk shortens the write-ahead log as the disk fills. A small reserve of disk space is then enough to flush
// the memtables, and to copy and replay the log after a crash, even in a store with much memory.
func (e *Engine) fitWALToDisk() {
	space, err := e.config.measure(e.config.Dir)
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
		time.Sleep(flushPollInterval) // RocksDB's C API signals no end of a flush
	}
}

// releaseWALAbove starts to flush all column families if the write-ahead log exceeds the given size, and reports
// whether it did. It starts no flush that the disk has no room for, because a failed flush stops the store.
func (e *Engine) releaseWALAbove(limit uint64) bool {
	if e.config.MaxTotalWALBytes <= limit || walBytesIn(e.config.Dir) <= limit {
		return false
	}
	e.gate.RLock()
	defer e.gate.RUnlock()
	if e.writable() != nil || e.needRoom(e.sumOverSpaces("rocksdb.cur-size-all-mem-tables")+manifestRoomBytes) != nil {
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

// walBytesIn returns the size of the write-ahead logs in a directory. It skips a file that it cannot read:
// RocksDB reports that error itself, or has just deleted the file.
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
