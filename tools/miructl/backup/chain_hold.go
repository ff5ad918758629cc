package backup

import (
	"context"
	"fmt"
	"regexp"
	"sync"
	"time"
)

// A restore writes a hold file into the top directory of a continuous backup. The hold keeps the full backup that the
// restore reads, and all later files, from being pruned:
//
//	restore-1795529130118-until-1795532730118-k3j2m5qa.hold
//
// The numbers are the time of that full backup and the expiry of the hold, in ms since 1970. They are in the name
// because the backup process may run as a user that cannot read the file. A running restore replaces its hold well
// before the expiry. A killed restore delays pruning by at most holdLife.
//
// A hold can come too late for a Prune that is already running. Prune removes the full backup first, and a restore
// verifies all files before it writes. So the restore then normally fails with ErrPruned before it has changed the
// cluster.
var (
	holdFile = regexp.MustCompile(`^restore-(\d{1,15})-until-\d{1,15}-[a-z2-7]+\.hold$`)
	holdEnd  = regexp.MustCompile(`-until-(\d{1,15})-`)
)

const (
	holdLife       = time.Hour
	renewHoldEvery = holdLife / 6
	// maxHold is the longest time for which a restore can protect backup files from pruning. Without it, a restore
	// left waiting at its confirmation prompt would block pruning for ever.
	maxHold = 7 * 24 * time.Hour
	// holdTimeout limits each write or removal of a .hold file, which keeps backup files from being pruned while a
	// restore reads them. The restore goes on if such a call fails.
	holdTimeout = 10 * time.Second
)

// Hold keeps this restore point's files from being pruned, until the returned function is called. It does so by
// writing a .hold file, and warns if the write fails. There is no warning if the point uses the newest full backup,
// because that backup is never pruned.
func (p *Point) Hold(ctx context.Context) (release func()) {
	h := &hold{at: p.chain.at, base: p.Base.Time}
	if err := h.renew(ctx); err != nil && p.Warn != nil && p.hasNewerBase() {
		p.Warn(fmt.Sprintf("the files cannot be held against pruning (%v): if this time is near the end of the --keep "+
			"of a running backup follow, restore with the right to write to the location, or from a copy", err))
	}
	ctx, cancel := context.WithTimeout(ctx, maxHold)
	var renewing sync.WaitGroup
	renewing.Go(func() { h.keep(ctx) })
	return func() {
		cancel()
		renewing.Wait()
	}
}

func (p *Point) hasNewerBase() bool {
	return p.chain.ended || p.chain.Bases[len(p.chain.Bases)-1].Number > p.Base.Number
}

// hold manages the marker file that keeps a backup's files from being pruned while a restore reads them.
type hold struct {
	at   Location
	base time.Time
	// file is the name of the marker file that currently prevents pruning, or empty if there is none.
	file string
}

// keep regularly renews the marker file that prevents pruning. When ctx ends, it removes the file.
func (h *hold) keep(ctx context.Context) {
	for sleep(ctx, renewHoldEvery); ctx.Err() == nil; sleep(ctx, renewHoldEvery) {
		_ = h.renew(ctx) // Ignore a failure. The existing marker file stays valid long enough for several more attempts.
	}
	h.remove(ctx)
}

func (h *hold) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	file := holdName(h.base, time.Now().Add(holdLife))
	if err := h.at.WriteFile(ctx, file, []byte("This file keeps what a restore reads from being pruned.\n")); err != nil {
		return err
	}
	h.remove(ctx)
	h.file = file
	return nil
}

func (h *hold) remove(ctx context.Context) {
	if h.file == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), holdTimeout)
	defer cancel()
	_ = h.at.Remove(ctx, h.file) // if this fails, Prune removes the file once it has expired
}

func holdName(base, end time.Time) string {
	return fmt.Sprintf("restore-%d-until-%d-%s.hold", base.UnixMilli(), end.UnixMilli(), randomLetters())
}

// oldestHeld returns the earliest time that must remain restorable. This is normally the argument "oldest". But a
// running restore can ask for an earlier time by writing a .hold file.
//
// oldestHeld also removes .hold files that have expired or are invalid. A file is invalid if its expiry is more than
// maxHold ahead, which can happen with a wrong clock.
func oldestHeld(ctx context.Context, at Location, oldest, now time.Time) (time.Time, error) {
	files, err := at.List(ctx, holdFile.MatchString)
	for name := range files {
		base := time.UnixMilli(int64(numberIn(holdFile, name)))
		switch left := time.UnixMilli(int64(numberIn(holdEnd, name))).Sub(now); {
		case left < 0 || left > maxHold:
			// Remove the expired or invalid .hold file. A failure is harmless, because this loop ignores such files
			// anyway.
			_ = at.Remove(ctx, name)
		case base.Before(oldest):
			oldest = base
		}
	}
	return oldest, err
}

// CheckWritable tests that a backup process can write to a location. It writes a file and removes it again.
//
// Restores protect their backups with .hold files, and Prune deletes those that have expired. The test file is named
// like an expired .hold file, so that Prune deletes it if the removal fails.
func CheckWritable(ctx context.Context, at Location) error {
	h := &hold{at: at, file: holdName(time.UnixMilli(0), time.UnixMilli(0))}
	if err := at.WriteFile(ctx, h.file, []byte("This file tests the right to write.\n")); err != nil {
		return fmt.Errorf("cannot write to %s: %w", at, err)
	}
	h.remove(ctx)
	return nil
}
