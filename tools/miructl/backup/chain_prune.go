package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// Prune removes old files of a continuous backup, and returns their number. The argument oldest is the earliest time
// that must remain restorable: Prune finds the last base at or before that time, and removes all files before that
// base. It also removes the incomplete bases of epochs before the given epoch. It keeps the files that a running
// restore holds.
//
// Prune removes a base before the deltas that follow it, and a base's manifest before its parts. So whatever an
// interruption leaves behind either can be restored or is ignored.
func Prune(ctx context.Context, at Location, oldest time.Time, epoch string) (removed int, err error) {
	chains, err := ReadChains(ctx, at, nil)
	if err != nil {
		return 0, err
	}
	if oldest, err = oldestHeld(ctx, at, oldest, time.Now()); err != nil {
		return 0, err
	}
	p := &pruning{at: at, current: epoch}
	for _, c := range chains {
		for _, b := range c.Bases {
			if !b.Time.After(oldest) {
				p.oldestKept = b
			}
		}
	}
	epochs, err := listEpochs(ctx, at)
	for _, t := range epochs {
		if err == nil && t <= epoch {
			err = p.pruneEpoch(ctx, t)
		}
	}
	return p.removed, err
}

// pruning is the state of one call of Prune.
type pruning struct {
	at Location
	// current is the epoch of the backup process that prunes.
	current string
	// oldestKept is the oldest base that must stay. It is zero if all bases stay.
	oldestKept Base
	removed    int
}

// pruneEpoch removes the unneeded files of one epoch, and the epoch itself if it precedes the oldest kept base.
func (p *pruning) pruneEpoch(ctx context.Context, epoch string) error {
	below := uint64(0)
	if epoch == p.oldestKept.epoch {
		below = p.oldestKept.Number
	} else if epoch < p.oldestKept.epoch {
		below = math.MaxUint64
	}
	dir := p.at.Sub(epoch)
	entries, err := dir.List(ctx, func(name string) bool {
		return baseDirectory.MatchString(name) || anyDeltaFile.MatchString(name) && numberIn(anyDeltaFile, name) < below
	})
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) { // the bases sort first
		switch n := numberIn(baseDirectory, name); {
		case n == 0:
			err = p.remove(ctx, dir, name)
		case n < below || epoch < p.current:
			err = p.removeBase(ctx, dir, strings.TrimSuffix(name, "/"), n < below)
		}
		if err != nil {
			return err
		}
	}
	if epoch >= p.oldestKept.epoch {
		return nil
	}
	_ = p.at.Remove(ctx, epoch) // a directory stays if it holds another program's files
	return p.at.Remove(ctx, epoch+claimSuffix)
}

// removeBase removes the files of a base, the manifest first. It keeps a complete base unless the argument
// evenIfComplete is true.
func (p *pruning) removeBase(ctx context.Context, epoch Location, name string, evenIfComplete bool) error {
	dir := epoch.Sub(name)
	files, err := dir.List(ctx, ownFile.MatchString)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(files))
	if i := slices.Index(names, manifestName); i >= 0 && !evenIfComplete {
		return nil
	} else if i >= 0 {
		names[0], names[i] = names[i], names[0]
	}
	for _, file := range names {
		if err := p.remove(ctx, dir, file); err != nil {
			return err
		}
	}
	_ = epoch.Remove(ctx, name) // a directory stays if it holds another program's files
	return nil
}

func (p *pruning) remove(ctx context.Context, from Location, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := from.Remove(ctx, name); err != nil {
		return err
	}
	p.removed++
	return nil
}

// ErrPruned says that the backup process has pruned files while a restore or a verification was reading them.
var ErrPruned = errors.New("the backup was pruned while it was read")

// explainPruned turns ErrDamaged into ErrPruned if the base that was being read is gone, and all remaining bases are
// newer than that base.
func (c *Chain) explainPruned(ctx context.Context, read Base, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if _, gone := ReadManifest(ctx, read.At); !errors.Is(gone, ErrNoBackup) {
		return err
	}
	chains, _ := ReadChains(ctx, c.at, nil) // if this fails too, the original error is returned
	i := slices.IndexFunc(chains, func(c *Chain) bool { return len(c.Bases) > 0 })
	if i < 0 || !chains[i].Bases[0].Time.After(read.Time) {
		return err
	}
	return fmt.Errorf("%w: %s restores from %s on; choose a later time, and give backup follow a longer --keep",
		ErrPruned, c.at, chains[i].Bases[0].Time.Format(TimeFormat))
}
