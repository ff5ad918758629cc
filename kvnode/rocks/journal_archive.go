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

// archive deletes archived write-ahead logs once the journal in them is of no more use (R62). RocksDB may archive a
// log after any flush, and archives all logs when it opens.
//
// The logs that existed before the database was opened are called inherited. A recovery may read them long after the
// start, while other shards write new logs. Inherited logs therefore have a size limit of their own, and do not age
// while the store keeps calling HoldJournal.
type archive struct {
	config *Config
	held   atomic.Bool

	// Only the loop that calls archive.prune uses the fields below.
	inherited map[string]bool
	// since holds, for each archived log, the time from which the log's age is counted.
	since map[string]time.Time
}

// walFile is a write-ahead log.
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
	slices.Reverse(logs) // so that a log that was seen both live and archived counts as archived
	slices.SortStableFunc(logs, func(a, b walFile) int {
		return cmp.Or(cmp.Compare(len(b.name), len(a.name)), cmp.Compare(b.name, a.name))
	})
	return slices.CompactFunc(logs, func(a, b walFile) bool { return a.name == b.name })
}

// inherit records and syncs the existing write-ahead logs before the database is opened. After a crash of the
// process, opening the database makes the effects of unsynced batches durable. The journal records of those batches
// must be durable first.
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

// HoldJournal implements engine.Journal.
func (a *archive) HoldJournal() { a.held.Store(true) }

// retention limits the age and the total size of archived write-ahead logs.
type retention struct {
	age time.Duration
	// bytes is the total size of the newest logs to keep. Logs are kept whole, so the total can exceed this size by a
	// part of the oldest log.
	bytes uint64
}

// retentions returns the limits for the logs that this process has written, and for the logs that existed before it
// started. The limits shrink as the disk fills.
func (a *archive) retentions() (own, inherited retention) {
	c := a.config
	space, err := c.measure(c.Dir)
	switch {
	case err == nil && space.Below(c.reserve.Floor()):
		return retention{}, retention{}
	case err == nil && space.Below(c.reserve.Breached()): // a compaction may need the room
		return retention{}, retention{tightInheritedAge, c.MaxTotalWALBytes}
	case err == nil && space.Below(c.reserve.Tight()):
		return retention{tightArchiveAge, c.MaxTotalWALBytes / 2}, retention{tightInheritedAge, c.MaxTotalWALBytes}
	}
	return retention{archiveAge, c.MaxTotalWALBytes}, retention{inheritedAge, c.MaxTotalWALBytes}
}

// prune deletes the archived logs that exceed the limits on age or size. It makes the file names of the remaining
// logs durable.
func (a *archive) prune(now time.Time) {
	own, inherited := a.retentions()
	held, arrived := a.held.Swap(false), false
	kept := map[string]time.Time{}
	for _, l := range listWALs(a.config.Dir) {
		left := &own
		if a.inherited[l.name] {
			left = &inherited
		}
		since, known := a.since[l.name]
		if !known || held && a.inherited[l.name] {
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

// warn logs an error of the archive. The store goes on, because no data depends on the archive.
func (a *archive) warn(err error) {
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		a.config.Log.Warn("cannot maintain the archive of write-ahead logs; check the disk", "cause", err)
	}
}

// releaseArchive deletes the oldest archived logs until enough is free to open the database.
func releaseArchive(c *Config, neededBytes uint64) {
	for _, l := range slices.Backward(listWALs(c.Dir)) {
		if space, err := c.measure(c.Dir); err == nil && space.Below(neededBytes) && l.archived {
			_ = os.Remove(l.path) // the caller reports the lack of room
		}
	}
}
