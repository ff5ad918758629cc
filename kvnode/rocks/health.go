package rocks

import (
	"bufio"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Stalled reports whether RocksDB has stopped writes. delayedRate is RocksDB's current limit on writes in bytes per
// second, or 0 for no limit.
//
// Call Stalled before proposing a write, because a commit blocks while writes are stopped. Stalled never blocks, so
// the store can call it at every tick.
func (e *Engine) Stalled() (stopped bool, delayedRate uint64) {
	if !e.gate.TryRLock() {
		// Another goroutine needs e.gate exclusively, for example to remove a column family. That blocks all writes,
		// so report them as stopped.
		return true, 0
	}
	defer e.gate.RUnlock()
	if e.closed {
		return false, 0
	}
	delayedRate = e.property("rocksdb.actual-delayed-write-rate")
	e.delayed.Store(delayedRate > 0)
	return e.property("rocksdb.is-write-stopped") > 0, delayedRate
}

// property reads a numeric RocksDB property of the whole database. It returns 0 if the property does not exist.
func (e *Engine) property(name string) uint64 {
	value, _ := e.db.GetIntProperty(name)
	return value
}

func (f *family) property(name string) uint64 {
	value, _ := f.engine.db.GetIntPropertyCF(name, f.handle)
	return value
}

// Version returns the version of the RocksDB that this process runs on, such as 7.8.3. The C API has no function for
// that, so the version is read from the OPTIONS file that RocksDB wrote at Open. The result is empty if the file
// cannot be read.
func (e *Engine) Version() string {
	files, err := filepath.Glob(filepath.Join(e.config.Dir, "OPTIONS-??????"))
	if err != nil || len(files) == 0 {
		return ""
	}
	f, err := os.Open(slices.Max(files))
	if err != nil {
		return ""
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if version, ok := strings.CutPrefix(strings.TrimSpace(lines.Text()), "rocksdb_version="); ok {
			return version
		}
	}
	return ""
}
