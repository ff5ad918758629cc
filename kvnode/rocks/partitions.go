package rocks

import (
	"os"
	"strings"
)

// wantsPartitions reports whether new tables get their index and filter in partitions of 4 KiB.
// Whole ones save 2 to 6 us per get while they fit the block cache. Once they outgrow it, each
// get reads hundreds of KiB.
//
// The choice holds until the next start. A table records its layout, so both can be mixed.
func wantsPartitions(c Config) bool {
	return c.BlockCacheBytes < roomyCacheBytes || tableBytesIn(c.Dir)/tableBytesPerCacheByte > c.BlockCacheBytes
}

// tableBytesIn skips what it cannot read: opening the database reports that.
func tableBytesIn(dir string) (total uint64) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && strings.HasSuffix(entry.Name(), ".sst") {
			total += uint64(info.Size())
		}
	}
	return total
}
