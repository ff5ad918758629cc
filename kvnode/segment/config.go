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
	// OSBoot is the operating system's boot ID, which changes when the machine reboots. It has at most 64 bytes. An
	// in-memory log with a different boot ID is rejected.
	OSBoot string
}

// Options set the location and size limits of a store's Raft log files.
type Options struct {
	Path    string // the directory of the files; created with mode 0700 if missing
	Owner   Owner
	Boot    ident.Boot // the current boot of the store
	Workers int        // each worker writes its own series of files
	// Disk means that records count as written only after an fsync, and so survive a power failure (R31).
	Disk bool
	// FormerPath is set only if this boot moves the Raft log between memory and disk. It is the directory of the
	// previous boot's files, which Dir.Recover and Dir.Quarantine read. The caller must remove those files later.
	// FormerPath may equal Path.
	FormerPath string
	// Copies says what to do with Raft log files on disk that were copied, for example from a backup, and so may lack
	// the latest entries. If the log is kept in memory, copied files are always rejected.
	Copies CopyPolicy
	// Quarantine receives copies of the Raft log files, for inspection, when some logs cannot be recovered. By
	// default no copies are kept.
	Quarantine *quarantine.Dir

	// BudgetBytes limits the total size of the store's Raft log files. Zero means 256 MiB. The daemon sets it from
	// memory.LogFiles.
	//
	// Each worker gets an equal share, and Writer.Write returns ErrFull when the share is used up. A share should be
	// more than twice the size of the entries that the worker's replicas still need. Otherwise writes wait for log
	// compaction.
	BudgetBytes int64
	// CrowdedBytes is the total size of a worker's files above which the worker tries to delete its oldest file. The
	// Raft logs that still need that file are first compacted, or copied to the newest file. The default is half of
	// the worker's share of BudgetBytes.
	CrowdedBytes int64
	// FileBytes is the size at which a worker starts a new file. The default is 16 MiB, or an eighth of the worker's
	// share of BudgetBytes if that is less. A share must hold several files, because space is freed only by deleting
	// whole files.
	FileBytes int64
}

const (
	defaultBudgetBytes = 256 << 20
	maxBudgetBytes     = math.MaxUint32 / 2
	defaultFileBytes   = 16 << 20
	filesPerShare      = 8
)

// MaxWorkers returns how many workers can share budgetBytes of space for Raft log files. Each worker needs room for
// several files of a minimum size. The result assumes the default Options.FileBytes.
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
