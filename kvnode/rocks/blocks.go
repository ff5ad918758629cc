package rocks

/*
void miruvor_end_blocks_early(void *tables);
*/
import "C"

import (
	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// endBlocksEarly ends a data block before a record that does not fit, unless the block is under 1 % full. By default
// RocksDB adds a record of any size to a block that is under 90 % full, so a get of a small key reads the large value
// after it.
//
// The option block_size_deviation would do the same, but it also shrinks the partitions of filters to 41 bytes. Their
// index is pinned in the block cache, and would take a byte for each key.
func endBlocksEarly(tables *grocksdb.BlockBasedTableOptions) {
	if memtable.Fits() {
		C.miruvor_end_blocks_early(*wrapped(tables))
	}
}
