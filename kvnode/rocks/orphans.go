package rocks

/*
#include <stdlib.h>
void miruvor_delete_orphans(void *db, char **error);
*/
import "C"

import "unsafe"

// deleteOrphans deletes the output of cancelled compactions, which RocksDB would keep for six hours.
// It spares files that are newer than a running flush or compaction, so one call may not suffice.
func (e *Engine) deleteOrphans() {
	var message *C.char
	C.miruvor_delete_orphans(*wrapped(e.db), &message)
	if message != nil {
		defer C.free(unsafe.Pointer(message))
		e.config.Log.Warn("cannot delete the output of a cancelled compaction; a restart does", "cause", C.GoString(message))
	}
}
