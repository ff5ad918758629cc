package segment

import (
	"fmt"
	"math"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/quarantine"
)

// Owner identifies the store that has written a set of log files. Files of another owner are never read.
type Owner struct {
	Cluster   ident.ClusterID
	Store     ident.StoreID
	Directory [16]byte // the data directory's ID, drawn at random when the directory is created
	// OSBoot is the boot ID of the operating system (see the function OSBoot), at most 64 bytes. Files in memory do
	// not survive a change of this ID.
	OSBoot string
}

// Options set the location and size limits of the files.
type Options struct {
	Path    string // the directory of the files; created with mode 0700 if missing
	Owner   Owner
	Boot    ident.Boot // the current boot of the store
	Workers int        // each worker writes its own series of files
	// Disk means that records count as written only after an fsync, and so survive a power failure (R31).
	Disk bool
	// FormerPath is where the previous boot kept its files. It is set only if the log is moving between memory and
	// disk, and may equal Path. Recover and Quarantine read there, and the caller removes those files later.
	FormerPath string
	// Copies says what to do if the files of a log on disk turn out to be copies. A copy of a log in memory is always
	// invalid.
	Copies CopyPolicy
	// Quarantine is where the method Dir.Quarantine copies the files. By default no copies are kept.
	Quarantine *quarantine.Dir

	// BudgetBytes bounds all log files of the store, and is split evenly among the workers. Writer.Write returns
	// ErrFull when a worker's share is used up. A worker's retained entries should stay below half of that share, or
	// else writes wait for compaction. The daemon passes memory.LogFiles. Zero means 256 MiB.
	BudgetBytes int64
	// CrowdedBytes is the total size of a worker's files above which the worker frees its oldest file, by compacting
	// or rewriting the logs in that file. The default is half of the worker's share of BudgetBytes.
	CrowdedBytes int64
	// FileBytes is the size at which a file is rotated. Default 16 MiB, or an eighth of a worker's
	// share if that is less, because space is freed in whole files.
	FileBytes int64
}

const (
	defaultBudgetBytes = 256 << 20
	maxBudgetBytes     = math.MaxUint32 / 2
	defaultFileBytes   = 16 << 20
	filesPerShare      = 8
)

// MaxWorkers is how many workers can share a budget with the default FileBytes.
func MaxWorkers(budgetBytes int64) int { return int(budgetBytes / filesPerShare / headerBytes) }

func (o Options) withDefaults() Options {
	if o.BudgetBytes == 0 {
		o.BudgetBytes = defaultBudgetBytes
	}
	if o.FileBytes == 0 {
		o.FileBytes = min(defaultFileBytes, o.share()/filesPerShare)
	}
	if o.CrowdedBytes == 0 {
		o.CrowdedBytes = o.share() / 2
	}
	return o
}

// share returns the part of BudgetBytes that one worker's files may take.
func (o Options) share() int64 { return o.BudgetBytes / int64(max(o.Workers, 1)) }

func (o Options) validate() error {
	switch {
	case o.Path == "":
		return fmt.Errorf("segment: no directory given for the raft log: set --raft-log-dir")
	case o.Workers < 1:
		return fmt.Errorf("segment: %d workers: at least 1 writes the log", o.Workers)
	case o.Boot == 0:
		return fmt.Errorf("segment: boots count from 1")
	case len(o.Owner.OSBoot) > osBootBytes:
		return fmt.Errorf("segment: the boot id %q of the operating system is longer than %d bytes", o.Owner.OSBoot, osBootBytes)
	case o.BudgetBytes > maxBudgetBytes:
		return fmt.Errorf("segment: a budget of %s for the raft log: at most 2 GiB", bytesText(o.BudgetBytes))
	case o.FileBytes < headerBytes || o.FileBytes > o.share()/4:
		return fmt.Errorf("segment: files of %s for a budget of %s and %d workers: "+
			"a worker's share must hold at least 4 files, of at least 4 KiB each; raise the budget of the raft log",
			bytesText(o.FileBytes), bytesText(o.BudgetBytes), o.Workers)
	}
	return nil
}

func bytesText(n int64) string { return humanize.IBytes(uint64(max(0, n))) }
