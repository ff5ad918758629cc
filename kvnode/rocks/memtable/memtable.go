// Package memtable replaces the skip list in RocksDB's memtables.
//
// A skip list keeps its entries in order, so each write searches it: some 25 comparisons, most of them cache misses.
// But only scans and flushes need the order. In this package, a write appends its entry and updates one slot of a
// hash table. Gets use that hash table (hashindex.h). Entries are sorted a few thousand at a time, or earlier if an
// iterator needs them (runs.h).
//
// The choice of memtable does not affect RocksDB's files, so a database opens with either kind.
//
// The database must use the bytewise comparator. An iterator sees only the entries that existed when it was created,
// so tailing or refreshed iterators do not work.
package memtable

/*
// -fno-rtti is needed because release builds of RocksDB export no type information.
#cgo CXXFLAGS: -std=c++20 -Wall -fno-rtti
#cgo LDFLAGS: -lrocksdb
#include <stdint.h>
const char *miruvor_register_memtable(void);
int miruvor_memtable_fits(void);
uint64_t miruvor_memtable_entries_ordered(void);
*/
import "C"

import (
	"sync"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
)

var register = sync.OnceValue(func() string { return C.GoString(C.miruvor_register_memtable()) })

// Fits reports whether the loaded RocksDB library is the version that this package's C++ code was compiled for. The
// code is unusable otherwise, because RocksDB changes its classes between minor versions. A mismatch is possible on
// systems that upgrade RocksDB without renaming the library.
func Fits() bool { return C.miruvor_memtable_fits() != 0 }

// NewOptions returns RocksDB options that select this package's memtable. If the package was compiled for another
// version of RocksDB, it returns the default options instead. The caller must destroy the options after use.
func NewOptions() *grocksdb.Options {
	if !Fits() {
		return grocksdb.NewDefaultOptions()
	}
	o, err := grocksdb.GetOptionsFromString(nil, "memtable_factory="+register())
	invariant.NoError(err, "select the memtable")
	return o
}

// entriesOrdered counts the entries that all memtables have sorted or merged.
func entriesOrdered() int { return int(C.miruvor_memtable_entries_ordered()) }
