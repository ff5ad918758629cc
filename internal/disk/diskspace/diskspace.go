// Package diskspace measures the file system of a directory, and the part of it that a store may use. Its only state is
// the last count of a [Capacity]. It imports no other package of the project.
package diskspace

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Space is the size of a file system. Both fields are zero if the file system reports no size, as with ramfs and some
// FUSE file systems. Both fields leave out the free blocks that are reserved for root, so the percentage in use
// matches the output of df.
type Space struct {
	CapacityBytes uint64
	FreeBytes     uint64
}

// Of measures the file system that holds the given path.
func Of(path string) (Space, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return Space{}, fmt.Errorf("measure the free space of %s: %w", path, err)
	}
	return fromStatfs(&fs), nil
}

func fromStatfs(fs *unix.Statfs_t) Space {
	unit := blockBytes(fs)
	reserved := fs.Bfree - min(fs.Bavail, fs.Bfree)
	return Space{CapacityBytes: (fs.Blocks - min(reserved, fs.Blocks)) * unit, FreeBytes: fs.Bavail * unit}
}

// Below reports whether the free space is known and is less than the given number of bytes.
func (s Space) Below(bytes uint64) bool { return s.CapacityBytes > 0 && s.FreeBytes < bytes }
