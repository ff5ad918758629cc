// Package pdcopy keeps a store's copy of the placement driver's records, from which the drivers can
// be rebuilt (R51). The store itself reads only the revision of the access policy from them.
//
// The copy is a file beside the database, so that saving it syncs no shard data. The heartbeat's
// goroutine applies updates in memory, and Run writes the latest state. A hung disk therefore delays
// instructions, but not reports.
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

// Copy is a store's copy of the placement driver's records. It is safe for concurrent use. The messages that it holds
// are replaced, never modified.
type Copy struct {
	file file
	log  *slog.Logger
	// changed wakes Run.
	changed chan struct{}

	mu            sync.Mutex
	latest, saved *pdpb.RecordsCopy
	// settled is closed once the file on disk either matches c.latest or has been removed.
	settled chan struct{}
	// overdue says that Apply has timed out waiting for a write, and that the file has not changed since.
	overdue bool
}

// Open reads the copy of the records in a data directory. A file that is damaged or has another directory ID is
// ignored, and the placement driver sends the records again.
func Open(dataDir, directoryID string, log *slog.Logger) *Copy {
	c := &Copy{file: file{dataDir, directoryID}, log: log, changed: make(chan struct{}, 1), settled: make(chan struct{})}
	stored, err := c.file.read()
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("ignoring the copy of the placement driver's records; the driver sends a new one", "cause", err)
		}
		stored = &pdpb.RecordsCopy{}
	}
	c.latest, c.saved = stored, stored
	close(c.settled)
	return c
}

// Apply applies the update of the records that a heartbeat response carries. A driver of an older release sends nil.
// The store may follow the response's instructions only once the file on disk is up to date or removed. Apply waits
// for that, within the timeout, and reports whether it has happened.
//
// After one timeout, Apply does not wait for the same write again. Waiting would delay later responses, which may
// hold leader transfers.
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
	if next := updated(c.latest, update); next != c.latest {
		c.latest = next
		c.settled = make(chan struct{})
		select {
		case c.changed <- struct{}{}:
		default:
		}
	}
	return c.settled, c.overdue
}

// updated returns the result of applying an update to a copy, or the same copy if nothing changes. A heartbeat stream
// begins with a whole copy, and its updates arrive in order.
func updated(was, update *pdpb.RecordsCopy) *pdpb.RecordsCopy {
	switch {
	case update == nil && was.Version != 0 && !was.Abandoned:
		return &pdpb.RecordsCopy{Term: was.Term, TermNonce: was.TermNonce, Version: was.Version, Records: was.Records, Abandoned: true}
	case update.GetVersion() == 0:
		return was
	case update.Since == 0:
		return update
	}
	next := &pdpb.RecordsCopy{Term: update.Term, TermNonce: update.TermNonce, Version: update.Version, Records: map[string][]byte{}}
	maps.Copy(next.Records, was.Records)
	maps.Copy(next.Records, update.Records)
	return next
}

// Latest returns the newest copy of the records, which may not be on disk yet.
func (c *Copy) Latest() *pdpb.RecordsCopy {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

// Saved describes the copy on disk, without its records.
func (c *Copy) Saved() *pdpb.RecordsCopy {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Header(c.saved)
}

// retryAfter is the pause after a failed write.
const retryAfter = 10 * time.Second

// Run saves each change to disk until ctx ends. It calls the given function after each attempt to save.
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

// save writes the latest copy, and removes the file if the write fails. A missing file, unlike an outdated one,
// cannot mislead a rebuild of the placement drivers. A store with a full disk can therefore go on to follow the
// instructions that free its space.
func (c *Copy) save() error {
	c.mu.Lock()
	latest, settled := c.latest, c.settled
	c.mu.Unlock()

	failure := c.file.write(latest)
	if failure != nil {
		if err := c.file.remove(); err != nil {
			return errors.Join(failure, err)
		}
		latest = &pdpb.RecordsCopy{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saved, c.overdue = latest, false
	if !isClosed(settled) {
		close(settled)
	}
	return failure
}

// Header returns the metadata of a RecordsCopy, without the records.
func Header(c *pdpb.RecordsCopy) *pdpb.RecordsCopy {
	return &pdpb.RecordsCopy{Term: c.Term, TermNonce: c.TermNonce, Version: c.Version, Abandoned: c.Abandoned}
}
