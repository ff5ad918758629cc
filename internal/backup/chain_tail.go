package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

var (
	// ErrNoDelta says that the next delta is not written yet.
	ErrNoDelta = errors.New("no newer delta")
	// ErrChainEnded says that no delta will follow: changes were lost, or the deltas were pruned.
	ErrChainEnded = errors.New("the chain has ended")
)

// Tail reads the deltas of a chain as a backup process writes them. While that goes on, each costs one read
// and one short listing.
type Tail struct {
	At         Location
	Identities Identities
	// After is the delta that the next must follow. The caller advances it.
	After Link
	// Final also returns a delta that a backup process which is just taking over may discard (B11). Set it
	// when no further delta will be applied after the last one that is there.
	Final bool

	chain  *Chain // as last read; it may lack the newest deltas
	misses int    // how often the next manifest was absent
}

// missesPerListing is how often a tail checks that an absent manifest is not written yet, and was neither lost
// nor pruned. For a standby that is once in three intervals.
const missesPerListing = 3 * standbyPolls

// Next returns the delta after t.After, or an error that wraps ErrNoDelta or ErrChainEnded.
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
	switch newer := mustBeNewest(ctx, t.At, t.After.Epoch); { // after the read, or it would prove nothing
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
	rest, err := listEpochFrom(ctx, t.At, t.After.Epoch, t.After.Number)
	switch {
	case err != nil:
		return nil, err
	case !rest.partial && slices.Equal(rest.deltas, []uint64{t.After.Number}):
		return nil, ErrNoDelta
	}
	return t.search(ctx, number)
}

// search reads the chains again.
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

// skipAll goes to the newest delta. It returns nil if it was there already.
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

// errBroken says why the chain does not continue the one that ends with a delta.
func (c *Chain) errBroken(last *Delta) error {
	if c.First.BrokenBy == "" {
		return fmt.Errorf("%w with delta %d: %w", ErrChainEnded, last.Number, c.errNoBase())
	}
	return fmt.Errorf("%w with delta %d: %s", ErrChainEnded, last.Number, c.First.BrokenBy)
}
