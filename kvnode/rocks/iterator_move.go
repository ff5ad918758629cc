package rocks

/*
#include <rocksdb/c.h>
#include <stdbool.h>
#include <stdlib.h>

#cgo noescape moveIterator
#cgo nocallback moveIterator

typedef enum { TO_FIRST, TO_LAST, TO_KEY_OR_NEXT, TO_KEY_OR_PREV, TO_NEXT, TO_PREV } movement;

typedef struct {
	const char *key, *value;
	size_t keyBytes, valueBytes;
	bool valid, failed;
} row;

static row moveIterator(rocksdb_iterator_t *it, movement how, const char *key, size_t keyBytes) {
	switch (how) {
	case TO_FIRST: rocksdb_iter_seek_to_first(it); break;
	case TO_LAST: rocksdb_iter_seek_to_last(it); break;
	case TO_KEY_OR_NEXT: rocksdb_iter_seek(it, key, keyBytes); break;
	case TO_KEY_OR_PREV: rocksdb_iter_seek_for_prev(it, key, keyBytes); break;
	case TO_NEXT: rocksdb_iter_next(it); break;
	case TO_PREV: rocksdb_iter_prev(it); break;
	}
	row r = {.valid = rocksdb_iter_valid(it)};
	if (r.valid) {
		r.key = rocksdb_iter_key(it, &r.keyBytes);
		r.value = rocksdb_iter_value(it, &r.valueBytes);
		return r;
	}
	char *error = NULL;
	rocksdb_iter_get_error(it, &error);
	r.failed = error != NULL;
	free(error);
	return r;
}
*/
import "C"

import "unsafe"

// movement is a seek or a step of an iterator.
type movement = C.movement

const (
	toFirst     movement = C.TO_FIRST
	toLast      movement = C.TO_LAST
	toKeyOrNext movement = C.TO_KEY_OR_NEXT
	toKeyOrPrev movement = C.TO_KEY_OR_PREV
	toNext      movement = C.TO_NEXT
	toPrev      movement = C.TO_PREV
)

// row is an iterator's current entry. Its key and value point into RocksDB's memory, and are valid until the next
// move.
type row struct {
	key, value    []byte
	valid, failed bool
}

// moveIterator moves an iterator and returns the key and value at the new position, all in one cgo call. Through
// grocksdb this would take four calls and several allocations.
func moveIterator(native unsafe.Pointer, how movement, key []byte) row {
	r := C.moveIterator((*C.rocksdb_iterator_t)(native), how, (*C.char)(unsafe.Pointer(unsafe.SliceData(key))), C.size_t(len(key)))
	return row{
		key:    unsafe.Slice((*byte)(unsafe.Pointer(r.key)), r.keyBytes),
		value:  unsafe.Slice((*byte)(unsafe.Pointer(r.value)), r.valueBytes),
		valid:  bool(r.valid),
		failed: bool(r.failed),
	}
}
