// Creates many column families in one call, with the types of RocksDB's C API.

#include <rocksdb/c.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <cstddef>

// Creates the families in order, stores their handles and returns their number. If it fails, it
// sets error to a message that the caller frees, and the first families may exist all the same.
extern "C" size_t miruvor_create_families(rocksdb_t *db, const rocksdb_options_t *options, const char *const *names, size_t count,
	rocksdb_column_family_handle_t **handles, char **error);

#if 100 * ROCKSDB_MAJOR + ROCKSDB_MINOR >= 805

size_t miruvor_create_families(rocksdb_t *db, const rocksdb_options_t *options, const char *const *names, size_t count,
		rocksdb_column_family_handle_t **handles, char **error) {
	size_t created = 0;
	rocksdb_column_family_handle_t **list = rocksdb_create_column_families(db, options, static_cast<int>(count), names, &created, error);
	std::copy_n(list, created, handles);
	rocksdb_create_column_families_destroy(list);
	return created;
}

#else // The C API lacks the call.

#include <rocksdb/db.h>

#include <cstring>
#include <string>
#include <vector>

// As db/c.cc defines them from version 7.8 to 8.4.
struct rocksdb_t {
	rocksdb::DB *rep;
};
struct rocksdb_options_t {
	rocksdb::Options rep;
};
struct rocksdb_column_family_handle_t {
	// cppcheck-suppress unusedStructMember ; RocksDB reads it
	rocksdb::ColumnFamilyHandle *rep;
};

size_t miruvor_create_families(rocksdb_t *db, const rocksdb_options_t *options, const char *const *names, size_t count,
		rocksdb_column_family_handle_t **handles, char **error) {
	std::vector<rocksdb::ColumnFamilyHandle *> created;
	const rocksdb::Status status = db->rep->CreateColumnFamilies(options->rep, std::vector<std::string>(names, names + count), &created);
	if (!status.ok()) *error = strdup(status.ToString().c_str());
	for (size_t i = 0; i < created.size(); i++) handles[i] = new rocksdb_column_family_handle_t{created[i]};
	return created.size();
}

#endif
