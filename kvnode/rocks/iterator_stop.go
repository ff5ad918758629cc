package rocks

/*
#include <stdlib.h>
void *miruvor_iterator_stop(const void *it, size_t *bytes);
*/
import "C"

import (
	"bytes"
	"sync"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// canResume is false if the C++ was compiled for another RocksDB. A move then has no bound.
var canResume = sync.OnceValue(memtable.Fits)

// resume completes a move that RocksDB has given up after maxSkipped dead entries. It reports the progress, and seeks
// to the key at which RocksDB has stopped. That key may be live, so the seek includes it. If the key lies in one of the
// [emptyRanges], the seek goes to the far end of that range.
func (it *iterator) resume(how movement) {
	seek := toKeyOrNext
	if how == toLast || how == toPrev || how == toKeyOrPrev {
		seek = toKeyOrPrev
	}
	var previous []byte
	for it.row.failed {
		at := it.stoppedAt()
		if at == nil {
			return
		}
		invariant.True(previous == nil || !bytes.Equal(at, previous), "rocks: an iterator cannot pass the versions of one key")
		if !it.progress.Report(at) {
			return
		}
		previous = at
		switch r := it.emptyRanges.find(at); {
		case r == nil:
		case seek == toKeyOrNext:
			at = r.limit
		default:
			at = r.start
		}
		it.row = moveIterator(it.native, seek, at)
	}
}

// stoppedAt returns nil unless RocksDB has given up.
func (it *iterator) stoppedAt() []byte {
	if !canResume() {
		return nil
	}
	var size C.size_t
	key := C.miruvor_iterator_stop(it.native, &size)
	if key == nil {
		return nil
	}
	defer C.free(key)
	return C.GoBytes(key, C.int(size))
}
