package rocks

/*
#include <stdbool.h>
#include <stdlib.h>
char *miruvor_check_table(const char *path, bool direct, size_t readahead);
*/
import "C"

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// CheckFiles verifies the checksums of the table files whose first key is within the bounds. It implements
// engine.View.
func (f *family) CheckFiles(lower, upper []byte) error {
	// Fail if the loaded RocksDB is not the version that verify.cpp was compiled for, because that code is then
	// unusable.
	if !memtable.Fits() {
		return errors.New("the store was built for another version of RocksDB, and cannot check table files: install that version")
	}
	for _, path := range f.tablesBeginningIn(lower, upper) {
		err := checkTable(path)
		// Ignore the error if a compaction has removed the file meanwhile.
		if err != nil && slices.Contains(f.tablesBeginningIn(lower, upper), path) {
			return f.readFault("check a table file", fmt.Errorf("%w (%s)", err, path))
		}
	}
	return nil
}

func (f *family) tablesBeginningIn(lower, upper []byte) (paths []string) {
	family := name(f.number)
	for _, file := range f.engine.db.GetLiveFilesMetaData() {
		within := bytes.Compare(file.SmallestKey, lower) >= 0 && (upper == nil || bytes.Compare(file.SmallestKey, upper) < 0)
		if within && file.ColumnFamilyName == family {
			paths = append(paths, filepath.Join(f.engine.config.Dir, file.Name))
		}
	}
	return paths
}

// checkTable verifies a table file as it is on disk, bypassing the page cache. It first tries direct I/O, which some
// file systems lack. If that attempt fails, it evicts the file from the page cache and reads it normally.
func checkTable(path string) error {
	if readTableBlocks(path, true) == nil {
		return nil
	}
	if file, err := os.Open(path); err == nil {
		_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) // only a hint, so an error does not matter
		_ = file.Close()
	}
	return readTableBlocks(path, false)
}

func readTableBlocks(path string, direct bool) error {
	cPath := C.CString(path)
	defer C.free(unsafe.Pointer(cPath))
	message := C.miruvor_check_table(cPath, C.bool(direct), exportReadahead)
	if message == nil {
		return nil
	}
	defer C.free(unsafe.Pointer(message))
	return errors.New(C.GoString(message))
}
