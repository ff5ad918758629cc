package rocks

import (
	"fmt"
	"runtime"
	"strings"
)

// Environment returns the malloc settings for RocksDB, as name=value. They must be set before
// the process starts. scripts/bench-runtime measures what they save.
//
// Writes and flushes access memtables at random, over much memory: huge pages
// reduce TLB misses. Memtables are allocated and freed often: retaining freed memory avoids
// page faults, and works only with few arenas.
func Environment() []string {
	const kept = 32 << 20 // glibc's maximum for mmap_threshold
	return []string{"GLIBC_TUNABLES=" + strings.Join([]string{
		"glibc.malloc.hugetlb=1", // asks for transparent huge pages
		fmt.Sprintf("glibc.malloc.mmap_threshold=%d", kept),
		fmt.Sprintf("glibc.malloc.trim_threshold=%d", kept),
		fmt.Sprintf("glibc.malloc.top_pad=%d", 16<<20),
		fmt.Sprintf("glibc.malloc.arena_max=%d", max(2, runtime.GOMAXPROCS(0))),
	}, ":")}
}
