package rocks

/*
#include <stdlib.h>
void miruvor_delete_orphans(void *db, char **error);
*/
import "C"

import "unsafe"

// deleteOrphans deletes the output files of cancelled compactions, which RocksDB would otherwise keep for six hours.
// Some may remain for a later call, because RocksDB deletes no file that is newer than the start of a running flush
// or compaction.
func (e *Engine) deleteOrphans() {
	var message *C.char
	C.miruvor_delete_orphans(*wrapped(e.db), &message)
	if message != nil {
		defer C.free(unsafe.Pointer(message))
		e.config.Log.Warn("cannot delete the output of a cancelled compaction; a restart does", "cause", C.GoString(message))
	}
}
