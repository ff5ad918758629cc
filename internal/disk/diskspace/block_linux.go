package diskspace

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// blockBytes returns the unit of the block counts. Bsize is the preferred I/O size, which on FUSE can be 256 times larger.
func blockBytes(fs *unix.Statfs_t) uint64 { return uint64(cmp.Or(fs.Frsize, fs.Bsize)) }
