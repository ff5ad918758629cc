package diskspace

import "errors"

// ErrFull says that an action needs more free space than the disk has.
var ErrFull = errors.New("the disk is full")

// Reserve is how many bytes a store keeps free on its disk. Deletions need this space, and so do the compactions that
// reclaim the deleted data.
//
// The methods derive thresholds of free space from it. They are listed in descending order.
type Reserve uint64

// ReserveOf returns the least free space that a store keeps on a disk: 1% of the capacity, clamped to between 128 MiB
// and 1 GiB.
func ReserveOf(disk Space) Reserve { return Reserve(min(max(disk.CapacityBytes/100, 128<<20), 1<<30)) }

// Tight returns a threshold of free disk space, in bytes. Below it, a store runs compactions to reclaim space.
func (r Reserve) Tight() uint64 { return uint64(r) * 2 }

// Resume returns how many bytes must be free before a store with an almost full disk accepts new data again. It is
// higher than Low, the threshold at which the store starts refusing data. Without that gap, the store could switch
// back and forth with each compaction.
func (r Reserve) Resume() uint64 { return uint64(r) / 4 * 5 }

// Low returns a threshold of free disk space, in bytes. Below it, the shard leaders on a store refuse new data.
func (r Reserve) Low() uint64 { return uint64(r) }

// Scarce returns the number of free bytes below which even the followers on a store refuse new data. Its leaders
// start refusing earlier, at the threshold Low.
func (r Reserve) Scarce() uint64 { return uint64(r) / 4 * 3 }

// Breached returns a threshold of free disk space: half of what the store tries to keep free. Below the threshold, a
// compaction may not have room for its output. The store then frees space, for example by deleting archived
// write-ahead logs.
func (r Reserve) Breached() uint64 { return uint64(r) / 2 }

// Floor returns the number of free bytes below which a store cancels its compactions and its imports of table files.
// They could otherwise fill the disk, which would stop the store.
func (r Reserve) Floor() uint64 { return uint64(r) / 4 }
