package rocks

/*
#include <rocksdb/c.h>
#include <stdlib.h>

#cgo noescape putInTable
#cgo nocallback putInTable

typedef struct {
	uint64_t fileBytes;
	char *error;
} putResult;

static putResult putInTable(rocksdb_sstfilewriter_t *table, const char *key, size_t keyBytes, const char *value, size_t valueBytes) {
	putResult r = {0};
	rocksdb_sstfilewriter_put(table, key, keyBytes, value, valueBytes, &r.error);
	rocksdb_sstfilewriter_file_size(table, &r.fileBytes);
	return r;
}
*/
import "C"

import (
	"errors"
	"unsafe"
)

// putInTable adds a record to a table file, and returns the file's size. Through grocksdb this would take two cgo
// calls and two allocations, and copying a space with values of 100 B would need a fifth more CPU.
func putInTable(native unsafe.Pointer, key, value []byte) (fileBytes uint64, _ error) {
	r := C.putInTable((*C.rocksdb_sstfilewriter_t)(native),
		(*C.char)(unsafe.Pointer(unsafe.SliceData(key))), C.size_t(len(key)),
		(*C.char)(unsafe.Pointer(unsafe.SliceData(value))), C.size_t(len(value)))
	if r.error != nil {
		defer C.free(unsafe.Pointer(r.error))
		return 0, errors.New(C.GoString(r.error))
	}
	return uint64(r.fileBytes), nil
}
