package diskspace

import "errors"

// ErrFull says that an action needs more free space than the disk has.
var ErrFull = errors.New("the disk is full")

// Reserve is the free space, in bytes, that a store keeps for deletions and for the compactions
// that return their space. Its methods are the marks that a filling disk passes, in that order.
type Reserve uint64

// ReserveOf returns the least reserve on a disk.
func ReserveOf(disk Space) Reserve { return Reserve(min(max(disk.CapacityBytes/100, 128<<20), 1<<30)) }

// Tight is the mark below which a store compacts to free space.
func (r Reserve) Tight() uint64 { return uint64(r) * 2 }

// Resume is the mark above which a disk no longer counts as low. It lies above Low, because free space swings
// with each compaction.
func (r Reserve) Resume() uint64 { return uint64(r) / 4 * 5 }

// Low is the mark below which a store's leaders refuse new data.
func (r Reserve) Low() uint64 { return uint64(r) }

// Scarce is the mark below which its followers refuse new data too.
func (r Reserve) Scarce() uint64 { return uint64(r) / 4 * 3 }

// Breached is the mark below which a compaction may not fit any more.
func (r Reserve) Breached() uint64 { return uint64(r) / 2 }

// Floor is the mark at which a store cancels its compactions and imports, so that it need not stop.
func (r Reserve) Floor() uint64 { return uint64(r) / 4 }
