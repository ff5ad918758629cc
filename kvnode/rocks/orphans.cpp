// Makes RocksDB look for table files that belong to no version.

#include <rocksdb/c.h>

#include <type_traits>

namespace {

// Later versions lack the argument "force".
template <typename Enable> void call_enable(Enable enable, rocksdb_t *db, char **error) {
	if constexpr (std::is_invocable_v<Enable, rocksdb_t *, char **>) {
		enable(db, error);
	} else {
		enable(db, 0, error);
	}
}

} // namespace

// Enabling deletions scans the directory. A failure sets error to a message that the caller frees.
extern "C" void miruvor_delete_orphans(rocksdb_t *db, char **error) {
	rocksdb_disable_file_deletions(db, error);
	call_enable(rocksdb_enable_file_deletions, db, error);
}
