package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"sync"
	"time"
)

// A restore writes a hold file into the top directory of a continuous backup. The hold keeps the full backup that the
// restore reads, and all later files, from being pruned:
//
//	restore-1795529130118-until-1795532730118-k3j2m5qa.hold
//
// The numbers are the time of that full backup and an expiry, in ms since 1970. They are in the name because the
// backup process may run as a user that cannot read the file. Only releases up to 1.0.0-rc.1 trust the expiry. A
// running restore keeps replacing its hold, so one that the backup process has seen for holdLife is abandoned (B18).
//
// A hold can come too late for a pruning that is already running. That removes the full backup first, and a restore
// verifies all files before it writes. So the restore then normally fails with ErrPruned before it has changed the
// cluster.
var holdFile = regexp.MustCompile(`^restore-(\d{1,15})-until-\d{1,15}-[a-z2-7]+\.hold$`)

const (
	holdLife       = time.Hour
	renewHoldEvery = holdLife / 6
	// maxHold is the longest time for which a restore can protect backup files from pruning. Without it, a restore
	// left waiting at its confirmation prompt would block pruning for ever.
	maxHold = 7 * 24 * time.Hour
	// holdTimeout limits each write or removal of a .hold file. The restore goes on if such a call fails.
	holdTimeout = 10 * time.Second
)

// Hold keeps this restore point's files from being pruned, until the returned function is called. It does so by
// writing a .hold file, and warns if the write fails. There is no warning if the point uses the newest full backup,
// because that backup is never pruned.
func (p *Point) Hold(ctx context.Context) (release func()) {
	h := &hold{at: p.chain.at, base: p.Base.Time}
	if err := h.renew(ctx); err != nil && p.Warn != nil && p.hasNewerBase() {
		p.Warn(fmt.Sprintf("the files cannot be held against pruning (%v): if this time is near the end of the retention, "+
			"restore with the right to write to the location, or from a copy", err))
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

// keep regularly renews the marker file. When ctx ends, it removes the file.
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
	_ = h.at.Remove(ctx, h.file) // if this fails, the backup process removes the file
}

func holdName(base, end time.Time) string {
	return fmt.Sprintf("restore-%d-until-%d-%s.hold", base.UnixMilli(), end.UnixMilli(), randomLetters())
}

// seenHolds says when a backup process first saw each hold file, on the monotonic clock.
type seenHolds map[string]time.Time

// heldBases returns the times of the bases that restores hold, in ms since 1970. It removes abandoned holds.
func (seen seenHolds) heldBases(ctx context.Context, at Location) (map[int64]bool, error) {
	files, err := at.List(ctx, holdFile.MatchString)
	if err != nil {
		return nil, err
	}
	before := maps.Clone(seen)
	clear(seen)
	held := map[int64]bool{}
	for name := range files {
		seen[name] = cmp.Or(before[name], time.Now())
		if time.Since(seen[name]) < holdLife {
			held[int64(numberIn(holdFile, name))] = true
		} else {
			_ = at.Remove(ctx, name) // The next pruning tries again.
		}
	}
	return held, nil
}

// CheckWritable tests that a backup process can write to a location. It writes a file and removes it again.
//
// The file is named like a hold on no base, so that the backup process deletes it if the removal fails.
func CheckWritable(ctx context.Context, at Location) error {
	h := &hold{at: at, file: holdName(time.UnixMilli(0), time.UnixMilli(0))}
	if err := at.WriteFile(ctx, h.file, []byte("This file tests the right to write.\n")); err != nil {
		return fmt.Errorf("cannot write to %s: %w", at, err)
	}
	h.remove(ctx)
	return nil
}
