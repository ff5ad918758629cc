package rocks

/*
#include <stdlib.h>
void miruvor_delete_orphans(void *db, char **error);
*/
import "C"

import "unsafe"

// deleteOrphans deletes the output files of cancelled compactions, which RocksDB would otherwise keep for six hours.
// While a flush or compaction is running, RocksDB protects all files created since it began. A later call deletes
// those files.
func (e *Engine) deleteOrphans() {
	var message *C.char
	C.miruvor_delete_orphans(*wrapped(e.db), &message)
	if message != nil {
		defer C.free(unsafe.Pointer(message))
		e.config.Log.Warn("cannot delete the output of a cancelled compaction; a restart does", "cause", C.GoString(message))
	}
}
