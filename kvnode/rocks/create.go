package rocks

/*
#cgo CXXFLAGS: -std=c++20 -Wall -fno-rtti
#include <stdlib.h>
size_t miruvor_create_families(void *db, const void *options, char **names, size_t count, void **handles, char **error);
*/
import "C"

import (
	"errors"
	"reflect"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// createFamilies creates column families in order. It is not atomic: after a crash or an error, the first few
// families may exist. Their handles are returned even with an error.
//
// After each call that creates families, RocksDB writes the options of all families to a file and parses that file
// again. Writes are blocked meanwhile. Creating many families in one call pays this cost only once.
func (e *Engine) createFamilies(names []string) ([]*grocksdb.ColumnFamilyHandle, error) {
	// The C++ function below works only with the RocksDB version that it was compiled for. With any other version,
	// create the families one by one.
	if !memtable.Fits() {
		return e.createFamiliesSingly(names)
	}
	cNames := make([]*C.char, len(names))
	for i, name := range names {
		cNames[i] = C.CString(name)
		defer C.free(unsafe.Pointer(cNames[i]))
	}
	cHandles := make([]unsafe.Pointer, len(names))
	var message *C.char
	created := C.miruvor_create_families(*wrapped(e.db), *wrapped(e.options.db),
		unsafe.SliceData(cNames), C.size_t(len(names)), unsafe.SliceData(cHandles), &message)

	handles := make([]*grocksdb.ColumnFamilyHandle, created)
	for i := range handles {
		handles[i] = new(grocksdb.ColumnFamilyHandle)
		*wrapped(handles[i]) = cHandles[i]
	}
	if message != nil {
		defer C.free(unsafe.Pointer(message))
		return handles, errors.New(C.GoString(message))
	}
	return handles, nil
}

func (e *Engine) createFamiliesSingly(names []string) ([]*grocksdb.ColumnFamilyHandle, error) {
	var handles []*grocksdb.ColumnFamilyHandle
	for _, name := range names {
		h, err := e.db.CreateColumnFamily(e.options.db, name)
		if err != nil {
			return handles, err
		}
		handles = append(handles, h)
	}
	return handles, nil
}

type wrapper interface {
	grocksdb.DB | grocksdb.Options | grocksdb.BlockBasedTableOptions | grocksdb.ColumnFamilyHandle | grocksdb.Iterator | grocksdb.SSTFileWriter
}

// wrapped returns the address of the unexported field in which a grocksdb object holds its C pointer. If an upgrade
// of grocksdb renames the field, every test of this package panics.
func wrapped[T wrapper](object *T) *unsafe.Pointer {
	return (*unsafe.Pointer)(reflect.ValueOf(object).Elem().FieldByName("c").Addr().UnsafePointer())
}
