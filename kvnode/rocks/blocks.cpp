// Decides where the data blocks of a table end, which RocksDB's C API cannot do.

#include <rocksdb/flush_block_policy.h>
#include <rocksdb/table.h>

#include <memory>

// As db/c.cc defines it.
struct rocksdb_block_based_table_options_t {
	rocksdb::BlockBasedTableOptions rep;
};

namespace {

// This is RocksDB's own policy with a deviation that only data blocks see. It inherits that policy's
// name, so RocksDB and its tools can parse the OPTIONS file.
class EarlyEnd final : public rocksdb::FlushBlockBySizePolicyFactory {
public:
	rocksdb::FlushBlockPolicy *NewFlushBlockPolicy(const rocksdb::BlockBasedTableOptions &tables,
			const rocksdb::BlockBuilder &block) const override {
		rocksdb::BlockBasedTableOptions data = tables;
		data.block_size_deviation = 99; // 100 would turn the check off
		return FlushBlockBySizePolicyFactory::NewFlushBlockPolicy(data, block);
	}
};

} // namespace

extern "C" void miruvor_end_blocks_early(rocksdb_block_based_table_options_t *tables) {
	tables->rep.flush_block_policy_factory = std::make_shared<EarlyEnd>();
}
