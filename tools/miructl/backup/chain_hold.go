package backup

import (
	"context"
	"fmt"
	"regexp"
	"sync"
	"time"
)

// A restore writes a hold file beside the epoch directories. The hold keeps the base that the restore reads, and all
// later files, from being pruned:
//
//	restore-1795529130118-until-1795532730118-k3j2m5qa.hold
//
// The numbers are the time of the base and the expiry of the hold, in ms since 1970. They are in the name because the
// backup process may run as a user that cannot read the file. A running restore replaces its hold well before the
// expiry. A killed restore delays pruning only by holdLife.
//
// Prune does not see a hold that is written after Prune has listed the holds. That race normally ends with ErrPruned
// and an untouched cluster, because Prune removes the base first, and a restore reads all files before its first
// write.
var (
	holdFile = regexp.MustCompile(`^restore-(\d{1,15})-until-\d{1,15}-[a-z2-7]+\.hold$`)
	holdEnd  = regexp.MustCompile(`-until-(\d{1,15})-`)
)

const (
	holdLife       = time.Hour
	renewHoldEvery = holdLife / 6
	// maxHold bounds how long a restore keeps its files from being pruned, for example if it is left waiting at its
	// prompt.
	maxHold = 7 * 24 * time.Hour
	// holdTimeout bounds the write and the removal of a hold file. The restore goes on if either fails.
	holdTimeout = 10 * time.Second
)

// Hold keeps the point's files from being pruned until the returned function is called. If Hold cannot write to the
// location, it warns only if a newer base than the point's exists, because the newest base is never pruned.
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
	// file is the name of the current hold file, or empty if there is none.
	file string
}

// keep renews the hold until ctx ends, and then removes it.
func (h *hold) keep(ctx context.Context) {
	for sleep(ctx, renewHoldEvery); ctx.Err() == nil; sleep(ctx, renewHoldEvery) {
		_ = h.renew(ctx) // A failure is ignored, because the previous hold stays valid for several more attempts.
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
	_ = h.at.Remove(ctx, h.file) // if this fails, Prune removes the hold once it has expired
}

func holdName(base, end time.Time) string {
	return fmt.Sprintf("restore-%d-until-%d-%s.hold", base.UnixMilli(), end.UnixMilli(), randomLetters())
}

// oldestHeld returns the time of the oldest base that a restore holds, or the argument oldest if that is earlier. It
// removes expired hold files. It also removes those that expire more than maxHold from now, which a wrong clock can
// cause.
func oldestHeld(ctx context.Context, at Location, oldest, now time.Time) (time.Time, error) {
	files, err := at.List(ctx, holdFile.MatchString)
	for name := range files {
		base := time.UnixMilli(int64(numberIn(holdFile, name)))
		switch left := time.UnixMilli(int64(numberIn(holdEnd, name))).Sub(now); {
		case left < 0 || left > maxHold:
			_ = at.Remove(ctx, name) // if this fails, the file is still ignored
		case base.Before(oldest):
			oldest = base
		}
	}
	return oldest, err
}

// CheckWritable fails unless a backup process can write to a location. Its test file is a hold that has already
// expired. If CheckWritable cannot remove that file, Prune removes it later.
func CheckWritable(ctx context.Context, at Location) error {
	h := &hold{at: at, file: holdName(time.UnixMilli(0), time.UnixMilli(0))}
	if err := at.WriteFile(ctx, h.file, []byte("This file tests the right to write.\n")); err != nil {
		return fmt.Errorf("cannot write to %s: %w", at, err)
	}
	h.remove(ctx)
	return nil
}
