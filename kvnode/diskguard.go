package kvnode

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/diskspace"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// lowBytes is the free space below which a store refuses writes that add data.
// It leaves room to flush all memtables and to restart, because the engine shrinks them
// and its write-ahead log as the free space nears this mark.
func lowBytes(capacity uint64) uint64 { return min(max(capacity/100, 128<<20), 1<<30) }

// diskGuard judges the free space of a store's directories. The monitor owns it.
type diskGuard struct {
	dataDir, logDir string
	measure         func(dir string) (diskspace.Space, error)

	// The data disk at the last check.
	space diskspace.Space
	low   bool
}

// check measures both directories. An error means that the store must stop.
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
	// Free space swings with each compaction, so writes resume at a higher mark.
	limit := lowBytes(g.space.CapacityBytes)
	resume := limit + limit/4
	if g.low = g.space.Below(limit) || g.low && g.space.Below(resume); g.low {
		problems = append(problems, &pdpb.StoreProblem{
			Kind: pdpb.ProblemDiskLow,
			What: fmt.Sprintf("its disk is almost full: %s has %d MiB free; shards that it leads accept only reads and deletions, and it stops below %d MiB",
				g.dataDir, g.space.FreeBytes>>20, fullBytes>>20),
			Todo: fmt.Sprintf("make room until %d MiB are free, or add a store", resume>>20),
		})
	}
	// The store itself reports a log directory that is gone.
	if log, err := g.measure(g.logDir); err == nil && log.Below(fullBytes) {
		problems = append(problems, &pdpb.StoreProblem{
			Kind: pdpb.ProblemLogSpaceLow,
			What: fmt.Sprintf("its Raft log is running out of space: %s has %d MiB free", g.logDir, log.FreeBytes>>20),
			Todo: "make room on that file system (a tmpfs: mount it larger)",
		})
	}
	return problems, nil
}
