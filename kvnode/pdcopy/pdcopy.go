// Package pdcopy keeps a copy of the placement driver's records on each store. If the drivers lose their data, they
// can be rebuilt from these copies (R51). The store itself uses only one value in the copy: the revision of the
// access policy.
//
// The copy is a file outside the database, so saving it does not force a sync of shard data. Updates arrive in
// heartbeat responses, and are applied in memory. Run writes the file in the background, so a hung disk does not stop
// the heartbeats. Only the driver's instructions wait until the file is written.
package pdcopy

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Copy is a store's copy of the placement driver's records. It is safe for concurrent use.
type Copy struct {
	file file // owned by the Run goroutine
	log  *slog.Logger
	// changed signals to the Run goroutine that the records have changed and must be saved.
	changed chan struct{}

	mu sync.Mutex
	// latest and saved describe the newest records and those on disk, as [Header] does.
	latest, saved *pdpb.RecordsCopy
	records       map[string][]byte
	// unsaved holds the records that have changed since the last save began. It is nil if the file must be replaced.
	unsaved map[string][]byte
	// settled is closed once the disk holds no outdated copy of the placement driver's records. Either c.latest has
	// been saved, or saving has failed and the old file has been removed.
	settled chan struct{}
	// overdue makes Apply return without waiting for the disk. It is set when Apply times out waiting for the records
	// to be saved, and cleared when a save ends.
	overdue bool
}

// Open loads the store's copy of the placement driver's records. It ignores a file that is corrupt or was written for
// another data directory. The driver then sends the records again.
func Open(dataDir, directoryID string, log *slog.Logger) *Copy {
	c := &Copy{file: file{dir: dataDir, directoryID: directoryID}, log: log, changed: make(chan struct{}, 1), settled: make(chan struct{})}
	stored, err := c.file.read()
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("ignoring the copy of the placement driver's records; the driver sends a new one", "cause", err)
		}
		stored = &pdpb.RecordsCopy{}
	}
	c.latest, c.saved, c.records = Header(stored), Header(stored), map[string][]byte{}
	maps.Copy(c.records, stored.Records)
	close(c.settled)
	return c
}

// Apply updates the copy of the placement driver's records from a heartbeat response.
//
// Apply waits, up to the timeout, until the outdated file on disk has been replaced or removed. It returns true if
// that has happened. Only then may the store follow the response's instructions.
//
// After a timeout, Apply stops waiting until the slow save has ended. Leader transfers need no saved copy, and
// further waits would delay them.
func (c *Copy) Apply(update *pdpb.RecordsCopy, timeout time.Duration) bool {
	settled, overdue := c.apply(update)
	if timeout == 0 || overdue {
		return isClosed(settled)
	}
	select {
	case <-settled:
	case <-time.After(timeout):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.overdue = !isClosed(settled)
	return !c.overdue
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (c *Copy) apply(update *pdpb.RecordsCopy) (settled <-chan struct{}, overdue bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.merge(update) {
		c.settled = make(chan struct{})
		select {
		case c.changed <- struct{}{}:
		default:
		}
	}
	return c.settled, c.overdue
}

// merge applies an update in memory, and reports whether that has changed anything. The caller holds c.mu.
//
// It need not check for missed updates. Each heartbeat stream begins with all records, and then delivers every change
// in order.
func (c *Copy) merge(update *pdpb.RecordsCopy) bool {
	switch {
	case update.GetVersion() == 0:
		return false
	case update.Since == 0:
		c.records, c.unsaved = map[string][]byte{}, nil
	case c.unsaved != nil:
		maps.Copy(c.unsaved, update.Records)
	}
	c.latest = Header(update)
	maps.Copy(c.records, update.Records)
	return true
}

// Latest returns the newest copy of the placement driver's records, which may not be on disk yet.
func (c *Copy) Latest() *pdpb.RecordsCopy {
	c.mu.Lock()
	defer c.mu.Unlock()
	latest := Header(c.latest)
	latest.Records = maps.Clone(c.records)
	return latest
}

// Saved returns which version of the placement driver's records is on disk. The result omits the records themselves.
func (c *Copy) Saved() *pdpb.RecordsCopy {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Header(c.saved)
}

// retryAfter is the pause after a failed write.
const retryAfter = 10 * time.Second

// Run writes the placement driver's records to disk whenever they change, until ctx ends. It calls the given function
// after each attempt.
func (c *Copy) Run(ctx context.Context, saved func()) {
	var retry <-chan time.Time
	for {
		select {
		case <-c.changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
		retry = nil
		if err := c.save(); err != nil {
			c.log.Warn("cannot save the copy of the placement driver's records; check the disk", "cause", err)
			retry = time.After(retryAfter)
		}
		saved()
	}
}

// save writes the latest copy of the placement driver's records. If the write fails, save removes the outdated file,
// for two reasons:
//   - The drivers must not be rebuilt from outdated records.
//   - While the file is outdated, the store ignores all instructions except leader transfers. On a full disk, it
//     would ignore even the instructions that free space.
func (c *Copy) save() error {
	var failure error
	latest, settled := c.takeUnsaved(false)
	if latest.Records == nil || !c.file.extend(latest) {
		latest, settled = c.takeUnsaved(true)
		failure = c.file.write(latest)
	}
	if failure != nil {
		if err := c.file.remove(); err != nil {
			return errors.Join(failure, err)
		}
		latest = &pdpb.RecordsCopy{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saved, c.overdue = Header(latest), false
	if !isClosed(settled) {
		close(settled)
	}
	return failure
}

// takeUnsaved begins a save. It returns all records, or else the value of c.unsaved.
func (c *Copy) takeUnsaved(all bool) (_ *pdpb.RecordsCopy, settled chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := Header(c.latest)
	taken.Records, c.unsaved = c.unsaved, map[string][]byte{}
	if all {
		taken.Records = maps.Clone(c.records)
	}
	return taken, c.settled
}

// Header returns the metadata of a RecordsCopy, without the records.
func Header(c *pdpb.RecordsCopy) *pdpb.RecordsCopy {
	return &pdpb.RecordsCopy{Term: c.Term, TermNonce: c.TermNonce, Version: c.Version, Abandoned: c.Abandoned}
}
