package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

var (
	// ErrNoDelta says that the next incremental backup is not written yet.
	ErrNoDelta = errors.New("no newer delta")
	// ErrChainEnded says that a chain will not continue. Either the backup process had to begin a new chain, or the
	// next backup's files have been pruned or lost.
	ErrChainEnded = errors.New("the chain has ended")
)

// Tail reads deltas one by one, while a backup process is still writing them.
//
// The newest delta can become invalid. A second backup process may take over without having seen it, and write
// another delta with the same number (B11). So Tail checks for a takeover after reading each delta. After a takeover,
// it reads the location again, and skips any delta that the new process has replaced.
type Tail struct {
	At         Location
	Identities Identities
	// After is the last incremental backup that the caller has processed. The caller advances it after each call of
	// Next.
	After Link
	// Final lets Next return the newest incremental backup even while another backup process is taking over. Normally
	// Next withholds this backup, because the new process might replace it (B11). Set Final only if the caller will
	// apply none of the backups that are written later.
	Final bool

	// chain caches the Chain that is being read, or is nil. It may lack the newest backups.
	chain *Chain
	// misses counts the calls of Next that have not found the next incremental backup.
	misses int
}

// missesPerListing limits the cost of polling for the next incremental backup. A miss is a poll that does not find
// this backup. Only a costly directory listing can tell whether the backup is lost or just not written yet. So Tail
// lists the directory at the first miss, and then only once every missesPerListing misses. A standby cluster takes
// three backup intervals to poll this often.
const missesPerListing = 3 * standbyPolls

// Next returns the incremental backup after t.After, or an error that wraps ErrNoDelta or ErrChainEnded.
func (t *Tail) Next(ctx context.Context) (*Delta, error) {
	d, err := t.next(ctx, t.After.Number+1)
	if err != nil {
		return nil, err
	}
	return d, d.mustFollow(t.After)
}

func (t *Tail) next(ctx context.Context, number uint64) (*Delta, error) {
	if t.chain != nil && number < t.chain.Last.Number {
		return t.chain.Delta(ctx, number)
	}
	d, err := readDelta(ctx, t.At, t.After.Epoch, number, t.Identities)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	// Check whether another backup process has taken over, because it might replace d. The check must come after
	// reading d. Any process that takes over after the check is then sure to see d, and to continue from it.
	switch newer := mustBeNewest(ctx, t.At, t.After.Epoch); {
	case errors.Is(newer, errSuperseded):
		return t.search(ctx, number)
	case newer != nil:
		return nil, newer
	case !errors.Is(err, errMissing):
		return d, err
	}
	t.misses++
	if t.misses%missesPerListing != 1 && !t.Final {
		return nil, ErrNoDelta
	}
	switch atEnd, err := t.isAtEnd(ctx); {
	case err != nil:
		return nil, err
	case atEnd:
		return nil, ErrNoDelta
	}
	return t.search(ctx, number)
}

// isAtEnd reports whether the epoch has t.After, and no trace of a later delta. Only a final reader pays a request to look
// for the next delta's base.
func (t *Tail) isAtEnd(ctx context.Context) (bool, error) {
	rest, err := listEpochFrom(ctx, t.At, t.After.Epoch, t.After.Number)
	if err != nil || rest.partial || !slices.Equal(rest.withImplied(), []uint64{t.After.Number}) {
		return false, err
	}
	if !t.Final {
		return true, nil
	}
	base, err := t.At.Sub(t.After.Epoch).Sub(baseName(t.After.Number+1)).Sizes(ctx, manifestName)
	return len(base) == 0, err
}

// search rereads the location's directories to find the incremental backup with the given number. If there is none,
// the error says why.
func (t *Tail) search(ctx context.Context, number uint64) (*Delta, error) {
	chains, err := ReadChains(ctx, t.At, t.Identities)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(chains, func(c *Chain) bool { return c.has(t.After) })
	if i < 0 {
		return nil, fmt.Errorf("%w: %s does not hold delta %d of %s, or has pruned it", ErrChainEnded, t.At, t.After.Number, t.After.Epoch)
	}
	t.chain = chains[i]
	last, ended := t.chain.Last, i < len(chains)-1
	switch {
	case number > last.Number && t.chain.damagedEnd != nil:
		return nil, t.chain.damagedEnd
	case number > last.Number && ended:
		return nil, chains[i+1].errBroken(last)
	case number > last.Number:
		return nil, ErrNoDelta
	case number < last.Number || ended || t.Final:
		return t.chain.Delta(ctx, number)
	}
	if err = mustBeNewest(ctx, t.At, last.link.Epoch); errors.Is(err, errSuperseded) {
		return nil, ErrNoDelta
	}
	return last, err
}

// skipAll advances t.After to the newest incremental backup, and returns that backup. It returns nil if none follows
// t.After.
func (t *Tail) skipAll(ctx context.Context) (newest *Delta, err error) {
	for ctx.Err() == nil {
		d, err := t.Next(ctx)
		if errors.Is(err, ErrNoDelta) {
			return newest, nil
		}
		if err != nil {
			return nil, err
		}
		t.After, newest = d.link, d
	}
	return nil, ctx.Err()
}

// errBroken returns an error that says why the previous chain ended before c began. The argument is the previous
// chain's last backup.
func (c *Chain) errBroken(last *Delta) error {
	if c.First.BrokenBy == "" {
		return fmt.Errorf("%w with delta %d: %w", ErrChainEnded, last.Number, c.errNoBase())
	}
	return fmt.Errorf("%w with delta %d: %s", ErrChainEnded, last.Number, c.First.BrokenBy)
}
