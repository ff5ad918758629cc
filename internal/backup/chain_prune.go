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

// Prune removes what no restore to a time from oldest on needs: all that precedes the last base before that
// time. It also removes the incomplete bases of terms before the given one. It counts the files.
//
// A base goes before its deltas, and its manifest first. So whatever an interruption leaves can be restored
// or is ignored.
func Prune(ctx context.Context, at Location, oldest time.Time, term string) (removed int, err error) {
	chains, err := ReadChains(ctx, at, nil)
	if err != nil {
		return 0, err
	}
	p := &pruning{at: at, current: term}
	for _, c := range chains {
		for _, b := range c.Bases {
			if !b.Time.After(oldest) {
				p.kept = b
			}
		}
	}
	terms, err := listTerms(ctx, at)
	for _, t := range terms {
		if err == nil && t <= term {
			err = p.pruneTerm(ctx, t)
		}
	}
	return p.removed, err
}

type pruning struct {
	at      Location
	current string // the term
	kept    Base   // the oldest that stays; zero if all do
	removed int
}

func (p *pruning) pruneTerm(ctx context.Context, term string) error {
	below := uint64(0)
	if term == p.kept.term {
		below = p.kept.Number
	} else if term < p.kept.term {
		below = math.MaxUint64
	}
	dir := p.at.Sub(term)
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
		case n < below || term < p.current:
			err = p.removeBase(ctx, dir, strings.TrimSuffix(name, "/"), n < below)
		}
		if err != nil {
			return err
		}
	}
	if term >= p.kept.term {
		return nil
	}
	_ = p.at.Remove(ctx, term) // a directory stays if it holds another program's files
	return p.at.Remove(ctx, term+claimSuffix)
}

func (p *pruning) removeBase(ctx context.Context, term Location, name string, evenIfComplete bool) error {
	dir := term.Sub(name)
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
	_ = term.Remove(ctx, name) // as for a term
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

// ErrPruned says that the follower has removed files while they were read.
var ErrPruned = errors.New("the backup was pruned while it was read")

// explainPruned replaces ErrDamaged by ErrPruned if the location's oldest base is by now newer than the one
// that was read.
func (c *Chain) explainPruned(ctx context.Context, read Base, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if _, gone := ReadManifest(ctx, read.At); !errors.Is(gone, ErrNoBackup) {
		return err
	}
	chains, _ := ReadChains(ctx, c.at, nil) // without them, the first error stands
	i := slices.IndexFunc(chains, func(c *Chain) bool { return len(c.Bases) > 0 })
	if i < 0 || !chains[i].Bases[0].Time.After(read.Time) {
		return err
	}
	return fmt.Errorf("%w: %s restores from %s on; choose a later time, and give backup follow a longer --keep",
		ErrPruned, c.at, chains[i].Bases[0].Time.Format(TimeFormat))
}
