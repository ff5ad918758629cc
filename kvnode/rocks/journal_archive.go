package rocks

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// archiveDir is where RocksDB moves the write-ahead logs that it no longer needs.
const archiveDir = "archive"

// archive manages the directory to which RocksDB moves the write-ahead logs that it no longer needs. RocksDB may move
// a log after any flush, and moves all logs when it opens. The archive deletes a log once its journal records are no
// longer useful (R62).
//
// Logs from before the last restart are called inherited. A shard's recovery may need them long after startup. They
// have a separate size limit, so new logs cannot displace them. The store can also postpone their expiry by calling
// HoldJournal.
type archive struct {
	config *Config
	held   atomic.Bool

	// Only the loop that calls archive.prune uses the fields below.
	inherited map[string]bool
	// since maps each archived write-ahead log to the start of its retention period. That is when the log was first
	// seen in the archive, unless HoldJournal has restarted the period.
	since map[string]time.Time
}

type walFile struct {
	name, path string
	bytes      uint64
	archived   bool
}

// listWALs lists the live and the archived logs, newest first. It skips what it cannot read.
func listWALs(dir string) (logs []walFile) {
	// Read the live logs first, so that a log that is archived meanwhile is not missed.
	for _, sub := range []string{"", archiveDir} {
		entries, _ := os.ReadDir(filepath.Join(dir, sub))
		for _, entry := range entries {
			if !strings.HasSuffix(entry.Name(), ".log") {
				continue
			}
			if info, err := entry.Info(); err == nil {
				logs = append(logs, walFile{entry.Name(), filepath.Join(dir, sub, entry.Name()), uint64(info.Size()), sub != ""})
			}
		}
	}
	// Sort the logs and remove duplicates. A log appears twice if RocksDB archived it between the two directory
	// reads. Reversing the list puts its archived path first, which is the one that CompactFunc keeps.
	slices.Reverse(logs)
	slices.SortStableFunc(logs, func(a, b walFile) int {
		return cmp.Or(cmp.Compare(len(b.name), len(a.name)), cmp.Compare(b.name, a.name))
	})
	return slices.CompactFunc(logs, func(a, b walFile) bool { return a.name == b.name })
}

// inherit runs before the database is opened. It lists the existing write-ahead logs in a.inherited, because logs
// from an earlier process have separate age and size limits.
//
// It also syncs those logs, which may hold unsynced batches after a crash. Opening the database flushes a batch's
// keys to table files, but not its journal records. Without the sync, a power failure could keep the keys and lose
// the journal records.
func (a *archive) inherit(c *Config) {
	a.config, a.inherited = c, map[string]bool{}
	for _, l := range listWALs(c.Dir) {
		a.inherited[l.name] = true
		f, err := os.Open(l.path)
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		a.warn(err)
	}
}

// HoldJournal postpones the deletion of the write-ahead logs from before the last restart, because the recovery of a
// shard may still need their journal records. It implements engine.Journal.
func (a *archive) HoldJournal() { a.held.Store(true) }

// retention limits the age and the total size of archived write-ahead logs.
type retention struct {
	age time.Duration
	// bytes limits the total size of the logs. The newest logs are kept until they reach this size. The log that
	// crosses the limit is still kept whole.
	bytes uint64
}

// retentions returns the age and size limits for archived write-ahead logs. "own" applies to the logs that this
// process has written, and "inherited" to older logs. The limits shrink as the disk fills.
func (a *archive) retentions() (own, inherited retention) {
	c := a.config
	space, err := c.measure(c.Dir)
	switch {
	case err == nil && space.Below(c.reserve.Floor()):
		return retention{}, retention{}
	// If the disk is so full that a compaction may not fit, keep only the archived logs from before the last restart.
	case err == nil && space.Below(c.reserve.Breached()):
		return retention{}, retention{tightInheritedAge, c.MaxTotalWALBytes}
	// A capacity only shortens the retention, because recoveries need the logs more than it needs their space.
	case err == nil && c.Capacity.Limit(space).Below(c.reserve.Tight()):
		return retention{tightArchiveAge, c.MaxTotalWALBytes / 2}, retention{tightInheritedAge, c.MaxTotalWALBytes}
	}
	return retention{archiveAge, c.MaxTotalWALBytes}, retention{inheritedAge, c.MaxTotalWALBytes}
}

// prune deletes the archived write-ahead logs that exceed the limits on age or size. It also syncs the archive
// directory if logs were added to it.
func (a *archive) prune(now time.Time) {
	// After many splits an idle store has hundreds of live logs, whose sizes are costly to read.
	if archived, _ := os.ReadDir(filepath.Join(a.config.Dir, archiveDir)); len(archived) == 0 {
		return
	}
	own, inherited := a.retentions()
	held, arrived := a.held.Swap(false), false
	kept := map[string]time.Time{}
	for _, l := range listWALs(a.config.Dir) {
		left := &own
		if a.inherited[l.name] {
			left = &inherited
		}
		since, known := a.since[l.name]
		if !known || (held && a.inherited[l.name]) {
			since = now
		}
		switch {
		case !l.archived:
		case left.bytes == 0 || now.Sub(since) >= left.age:
			a.warn(os.Remove(l.path))
		default:
			kept[l.name] = since
			arrived = arrived || !known
		}
		left.bytes -= min(left.bytes, l.bytes)
	}
	a.since = kept
	if arrived {
		a.warn(durable.SyncDir(filepath.Join(a.config.Dir, archiveDir)))
	}
}

// warn logs a failure to maintain the archived write-ahead logs. The store keeps running, because no data depends on
// those logs.
func (a *archive) warn(err error) {
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		a.config.Log.Warn("cannot maintain the archive of write-ahead logs; check the disk", "cause", err)
	}
}

// releaseArchive makes room for opening the database. It deletes archived write-ahead logs, oldest first, until the
// disk has neededBytes free.
func releaseArchive(c *Config, neededBytes uint64) {
	for _, l := range slices.Backward(listWALs(c.Dir)) {
		if l.archived && errors.Is(c.needToOpen(neededBytes), ErrDiskFull) {
			_ = os.Remove(l.path) // Ignore an error. If the disk stays too full, the caller reports that.
		}
	}
}
