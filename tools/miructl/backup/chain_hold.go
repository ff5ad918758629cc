package backup

import (
	"context"
	"fmt"
	"regexp"
	"sync"
	"time"
)

// A restore keeps its base and all later files from being pruned with a hold, which is a file beside the epochs:
//
//	restore-1795529130118-until-1795532730118-k3j2m5qa.hold
//
// The numbers are the time of the base and the end of the hold, in ms since 1970. They are in the name because the
// backup process may run as a user that cannot read the file. The restore replaces its hold well before the end, so
// one that is killed delays pruning only by holdLife.
//
// Pruning that has listed the holds does not see a later one. It removes the base first, and a restore reads all
// files before its first write, so that race normally ends with ErrPruned and an untouched cluster.
var (
	holdFile = regexp.MustCompile(`^restore-(\d{1,15})-until-\d{1,15}-[a-z2-7]+\.hold$`)
	holdEnd  = regexp.MustCompile(`-until-(\d{1,15})-`)
)

const (
	holdLife       = time.Hour
	renewHoldEvery = holdLife / 6
	// maxHold bounds how long a hold is renewed, for example by a restore that was left waiting at its prompt.
	maxHold = 7 * 24 * time.Hour
	// holdTimeout bounds the write and the removal of a hold. The restore goes on if they fail.
	holdTimeout = 10 * time.Second
)

// Hold keeps the point's files from being pruned until release is called. If it cannot write to the location, it
// warns only if a newer base exists, because the newest base is never pruned.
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

// hold is the state of one call of Hold.
type hold struct {
	at   Location
	base time.Time
	// file is the name of the current hold, or empty.
	file string
}

// keep renews the hold until ctx ends, and then removes it.
func (h *hold) keep(ctx context.Context) {
	for sleep(ctx, renewHoldEvery); ctx.Err() == nil; sleep(ctx, renewHoldEvery) {
		_ = h.renew(ctx) // the previous file outlasts several attempts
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
	_ = h.at.Remove(ctx, h.file) // pruning removes it after its end
}

func holdName(base, end time.Time) string {
	return fmt.Sprintf("restore-%d-until-%d-%s.hold", base.UnixMilli(), end.UnixMilli(), randomLetters())
}

// oldestHeld returns the earliest of oldest and the times that restores hold. It removes the holds that have ended,
// and those to which a wrong clock has given an end beyond maxHold.
func oldestHeld(ctx context.Context, at Location, oldest, now time.Time) (time.Time, error) {
	files, err := at.List(ctx, holdFile.MatchString)
	for name := range files {
		base := time.UnixMilli(int64(numberIn(holdFile, name)))
		switch left := time.UnixMilli(int64(numberIn(holdEnd, name))).Sub(now); {
		case left < 0 || left > maxHold:
			_ = at.Remove(ctx, name) // it has no effect if it stays
		case base.Before(oldest):
			oldest = base
		}
	}
	return oldest, err
}

// CheckWritable fails unless a backup process can write to a location. It writes a hold that has already ended, so
// pruning removes the file if this call cannot.
func CheckWritable(ctx context.Context, at Location) error {
	h := &hold{at: at, file: holdName(time.UnixMilli(0), time.UnixMilli(0))}
	if err := at.WriteFile(ctx, h.file, []byte("This file tests the right to write.\n")); err != nil {
		return fmt.Errorf("cannot write to %s: %w", at, err)
	}
	h.remove(ctx)
	return nil
}
