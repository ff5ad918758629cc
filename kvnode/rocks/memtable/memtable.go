// Package memtable replaces the skip list in RocksDB's memtables.
//
// A skip list keeps its entries in order, so each write searches it: some 25 comparisons, most
// of them cache misses. But only scans and flushes need the order. Here a write appends its
// entry and updates one slot of a hash table, which serves gets (hashindex.h). Entries are
// sorted a few thousand at a time, or earlier if an iterator needs them (runs.h).
//
// Nothing that RocksDB stores depends on this, so a database opens with either memtable.
//
// Requirements: the bytewise comparator, and no tailing or refreshed iterators, because an
// iterator sees only the entries that preceded it.
package memtable

/*
// Release builds of RocksDB, such as that of `make rocksdb`, export no type information.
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

// Fits reports whether this memtable was compiled for the RocksDB that is loaded. RocksDB changes
// its C++ classes between minor versions, yet some systems upgrade it without renaming the library.
func Fits() bool { return C.miruvor_memtable_fits() != 0 }

// NewOptions returns RocksDB's default options, with this memtable if it fits. Destroy them after use.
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
