package kvnode

import (
	"fmt"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// NewCapacity returns the capacity of a store, which it shares with its engine. Zero bytes mean no limit.
func NewCapacity(bytes uint64, dataDir string) (*diskspace.Capacity, error) {
	if bytes > 0 && bytes < minCapacityBytes {
		return nil, fmt.Errorf("--capacity is %d bytes: give at least %d MiB, with a unit, such as 200GiB", bytes, minCapacityBytes>>20)
	}
	// The two subdirectories may be symbolic links.
	return diskspace.NewCapacity(bytes, dataDir, filepath.Join(dataDir, "db"), filepath.Join(dataDir, "raft")), nil
}

// diskGuard checks the free space of a store's data and log directories. Only the node's monitor uses it.
type diskGuard struct {
	dataDir, logDir string
	measure         func(dir string) (diskspace.Space, error)
	capacity        *diskspace.Capacity
	// reserve returns the free disk space that the engine needs now. The function may be nil.
	reserve func() diskspace.Reserve

	// These fields describe the data disk as of the last check.
	space diskspace.Space // within the capacity
	low   bool
	room  peerpb.DiskRoom
	tight bool // the engine reclaims space
}

// check measures the free space of the data and log directories. An error means that the store must stop.
func (g *diskGuard) check() (problems []*pdpb.StoreProblem, err error) {
	if g.space, err = g.measure(g.dataDir); err != nil {
		problems = append(problems, &pdpb.StoreProblem{
			Kind: pdpb.ProblemDataMissing,
			What: fmt.Sprintf("its database directory is gone or unreadable: %v", err),
			Todo: "put the directory back, or replace the store (miructl store drain)",
		})
	}
	if g.space.Below(fullBytes) {
		return nil, fmt.Errorf("the disk is full: %s has %d MiB free: make room on its file system, then start again",
			g.dataDir, g.space.FreeBytes>>20)
	}
	// Only a full file system stops the store. Above its capacity, it must go on to delete data.
	disk := g.space
	g.space = g.capacity.Limit(disk)
	if p := g.judgeRoom(disk); p != nil {
		problems = append(problems, p)
	}
	// An error is ignored here, because the store itself reports a missing log directory.
	if log, err := g.measure(g.logDir); err == nil && log.Below(fullBytes) {
		problems = append(problems, &pdpb.StoreProblem{
			Kind: pdpb.ProblemLogSpaceLow,
			What: fmt.Sprintf("its Raft log is running out of space: %s has %d MiB free", g.logDir, log.FreeBytes>>20),
			Todo: "make room on that file system (a tmpfs: mount it larger)",
		})
	}
	return problems, nil
}

// judgeRoom decides how short of space the data disk is, and saves the result in g.tight, g.low and g.room. It returns a
// problem if the disk is low on space.
func (g *diskGuard) judgeRoom(disk diskspace.Space) *pdpb.StoreProblem {
	reserve := diskspace.ReserveOf(g.space)
	if g.reserve != nil {
		reserve = g.reserve()
	}
	g.tight = g.space.Below(reserve.Tight())
	g.low = g.space.Below(reserve.Low()) || (g.low && g.space.Below(reserve.Resume()))
	effect := "shards that need it for a majority accept no new data"
	switch {
	case !g.low:
		g.room = peerpb.DiskRoom_DISK_ROOM_UNSPECIFIED
		return nil
	case g.space.Below(reserve.Scarce()):
		g.room = peerpb.DiskRoom_DISK_ROOM_SCARCE
		effect += ", and its replicas of other shards fall behind"
	default:
		g.room = peerpb.DiskRoom_DISK_ROOM_LOW
	}
	cause, remedy := fmt.Sprintf("%s has %d MiB free", g.dataDir, g.space.FreeBytes>>20), "make room"
	if !disk.Below(reserve.Resume()) {
		cause = fmt.Sprintf("its files take %d MiB, and its capacity is %d MiB", g.capacity.UsedBytes()>>20, g.capacity.Bytes()>>20)
		remedy = "raise --capacity"
	}
	return &pdpb.StoreProblem{
		Kind: pdpb.ProblemDiskLow,
		What: fmt.Sprintf("its disk is almost full: %s; %s", cause, effect),
		Todo: fmt.Sprintf("delete data or %s until %d MiB are free, or add a store", remedy, reserve.Resume()>>20),
	}
}
