package diskspace

import "errors"

// ErrFull says that an action needs more free space than the disk has.
var ErrFull = errors.New("the disk is full")

// Reserve is the free space, in bytes, that a store keeps for deletions and for the compactions that reclaim the
// deleted data. Its methods return thresholds of free space, and are listed in the order in which a filling disk
// passes them.
type Reserve uint64

// ReserveOf returns the minimum reserve for a disk.
func ReserveOf(disk Space) Reserve { return Reserve(min(max(disk.CapacityBytes/100, 128<<20), 1<<30)) }

// Tight returns the free bytes below which a store compacts to reclaim space.
func (r Reserve) Tight() uint64 { return uint64(r) * 2 }

// Resume returns the free bytes above which a disk no longer counts as low. This threshold is higher than Low,
// because free space swings with each compaction.
func (r Reserve) Resume() uint64 { return uint64(r) / 4 * 5 }

// Low returns the free bytes below which a store's leaders refuse new data.
func (r Reserve) Low() uint64 { return uint64(r) }

// Scarce returns the free bytes below which a store's followers refuse new data, as its leaders already do.
func (r Reserve) Scarce() uint64 { return uint64(r) / 4 * 3 }

// Breached returns the free bytes below which a compaction may no longer fit on the disk.
func (r Reserve) Breached() uint64 { return uint64(r) / 2 }

// Floor returns the free bytes at which a store cancels its compactions and imports, so that a full disk does not
// stop the store.
func (r Reserve) Floor() uint64 { return uint64(r) / 4 }
