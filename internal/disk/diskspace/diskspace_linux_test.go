package diskspace

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlocksCountInUnitsOfTheFragmentSize(t *testing.T) {
	for name, fs := range map[string]unix.Statfs_t{
		"FUSE":             {Bsize: 1 << 20, Frsize: 4096, Blocks: 1024, Bfree: 256, Bavail: 256},
		"no fragment size": {Bsize: 4096, Blocks: 1024, Bavail: 256},
	} {
		if got, want := fromStatfs(&fs), (Space{CapacityBytes: 4 << 20, FreeBytes: 1 << 20}); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestReservedBlocksCountNeitherAsUsedNorAsFree(t *testing.T) {
	fs := unix.Statfs_t{Frsize: 1024, Blocks: 250, Bfree: 200, Bavail: 50}
	if got, want := fromStatfs(&fs), (Space{CapacityBytes: 100 << 10, FreeBytes: 50 << 10}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestAFileSystemWithoutASizeIsNotFull(t *testing.T) {
	if (Space{}).Below(1) {
		t.Error("an unknown size counts as full")
	}
	if !(Space{CapacityBytes: 1}).Below(1) {
		t.Error("a full file system does not count as full")
	}
}
