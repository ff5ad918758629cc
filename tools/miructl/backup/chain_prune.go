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

// oldestNeeded returns the oldest base that a retention or a running restore needs. The result is zero if the retention
// reaches back beyond all bases.
func oldestNeeded(ctx context.Context, at Location, keep time.Duration, holds seenHolds) (oldest Base, _ error) {
	chains, err := ReadChains(ctx, at, nil)
	if err != nil {
		return Base{}, err
	}
	bases, err := agesOf(ctx, chains)
	if err != nil {
		return Base{}, err
	}
	held, err := holds.heldBases(ctx, at)
	if err != nil {
		return Base{}, err
	}
	for _, b := range bases {
		if b.age >= keep {
			oldest = b.Base
		}
		if held[b.Time.UnixMilli()] {
			break
		}
	}
	return oldest, nil
}

// pruneBefore removes the files that were written before a base, and the incomplete bases of the epochs before the
// caller's. It returns how many files it has removed.
//
// It first removes a base's manifest, then its data, and then the deltas that build on it. So after an interruption,
// each remaining base is either restorable or ignored by readers.
func pruneBefore(ctx context.Context, at Location, oldestKept Base, epoch string) (removed int, err error) {
	p := &pruning{at: at, current: epoch, oldestKept: oldestKept}
	epochs, err := listEpochs(ctx, at)
	for _, t := range epochs {
		if err == nil && t <= epoch {
			err = p.pruneEpoch(ctx, t)
		}
	}
	return p.removed, err
}

// pruning is the state of one call of pruneBefore.
type pruning struct {
	at Location
	// current names the directory to which the calling backup process writes.
	current string
	// oldestKept is the oldest full backup that must stay. It is zero if all of them stay.
	oldestKept Base
	removed    int
}

// pruneEpoch removes the unneeded files in an epoch. If the whole epoch is older than the oldest full backup that must
// stay, it removes the directory too.
func (p *pruning) pruneEpoch(ctx context.Context, epoch string) error {
	below := uint64(0)
	if epoch == p.oldestKept.epoch {
		below = p.oldestKept.Number
	} else if epoch < p.oldestKept.epoch {
		below = math.MaxUint64
	}
	dir := p.at.Sub(epoch)
	entries, err := dir.List(ctx, func(name string) bool {
		return baseDirectory.MatchString(name) || (anyDeltaFile.MatchString(name) && numberIn(anyDeltaFile, name) < below)
	})
	if err != nil {
		return err
	}
	// Remove the entries in sorted order, which puts the full backups ("base-*") first. An interruption thus cannot
	// leave a full backup without the incremental backups that follow it.
	for _, name := range slices.Sorted(maps.Keys(entries)) {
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
	_ = p.at.Remove(ctx, epoch) // Remove the directory. Ignore a failure, because another program may have put files there.
	return p.at.Remove(ctx, epoch+claimSuffix)
}

// removeBase removes the files of an incomplete full backup. If evenIfComplete is true, it also removes a complete
// one, starting with the manifest.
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
	_ = epoch.Remove(ctx, name) // Remove the directory. Ignore a failure, because another program may have put files there.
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

// explainPruned turns ErrDamaged into ErrPruned if pruning explains the missing files. That is the case if the full
// backup that was being read is gone, and only newer full backups remain.
func (c *Chain) explainPruned(ctx context.Context, read Base, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if _, gone := ReadManifest(ctx, read.At); !errors.Is(gone, ErrNoBackup) {
		return err
	}
	// Find the oldest full backup that remains. If ReadChains fails, none is found, and the caller gets err
	// unchanged.
	chains, _ := ReadChains(ctx, c.at, nil)
	i := slices.IndexFunc(chains, func(c *Chain) bool { return len(c.Bases) > 0 })
	if i < 0 || chains[i].Bases[0].Number <= read.Number {
		return err
	}
	return fmt.Errorf("%w: %s restores from %s on; choose a later time, and keep more with miructl backup retention",
		ErrPruned, c.at, chains[i].Bases[0].Time.Format(TimeFormat))
}
