// Checks the blocks of one table file, which RocksDB's C API cannot do.

#include <rocksdb/filter_policy.h>
#include <rocksdb/options.h>
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/table.h>

#include <cstring>

// Returns null, or a message that the caller frees. The reader shares no cache with the database.
extern "C" char *miruvor_check_table(const char *path, bool direct, size_t readahead) {
	// VerifyChecksum skips the partitions of a filter. Open reads them, but only with a filter policy,
	// whose number of bits matters only to writers.
	rocksdb::BlockBasedTableOptions tables;
	tables.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
	rocksdb::Options options;
	options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(tables));
	options.use_direct_reads = direct;
	rocksdb::ReadOptions read;
	read.fill_cache = false;
	read.readahead_size = readahead;

	rocksdb::SstFileReader reader(options);
	rocksdb::Status status = reader.Open(path);
	if (status.ok()) status = reader.VerifyChecksum(read);
	return status.ok() ? nullptr : strdup(status.ToString().c_str());
}
