// Asks an iterator where it has given up, which RocksDB's C API cannot do.

#include <rocksdb/iterator.h>

#include <cstdlib>
#include <cstring>
#include <string>

// As db/c.cc defines it.
struct rocksdb_iterator_t {
	rocksdb::Iterator *rep;
};

// Returns a key that the caller frees, or null if the iterator has failed for another reason.
extern "C" void *miruvor_iterator_stop(const rocksdb_iterator_t *it, size_t *bytes) {
	std::string key;
	if (!it->rep->status().IsIncomplete() || !it->rep->GetProperty("rocksdb.iterator.internal-key", &key).ok()) return nullptr;
	*bytes = key.size();
	void *copy = std::malloc(key.size() + 1);
	return copy ? std::memcpy(copy, key.data(), key.size()) : nullptr;
}
