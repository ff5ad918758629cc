package rocks

import (
	"fmt"
	"runtime"
	"strings"
)

// Environment says, as name=value, how the C library shall give RocksDB its
// memory. It must be set before the process begins.
//
// A memtable is a skip list that each write walks from end to end, over as much
// memory as all of them together take: in huge pages the processor finds its way
// with less. And they come and go; memory that the library keeps in between need
// not be touched for the first time again. It can keep it only in few arenas.
func Environment() []string {
	const kept = 32 << 20 // the most that the library takes for the size of a block
	return []string{"GLIBC_TUNABLES=" + strings.Join([]string{
		"glibc.malloc.hugetlb=1", // asks for transparent huge pages
		fmt.Sprintf("glibc.malloc.mmap_threshold=%d", kept),
		fmt.Sprintf("glibc.malloc.trim_threshold=%d", kept),
		fmt.Sprintf("glibc.malloc.top_pad=%d", 16<<20),
		fmt.Sprintf("glibc.malloc.arena_max=%d", max(2, runtime.GOMAXPROCS(0))),
	}, ":")}
}
