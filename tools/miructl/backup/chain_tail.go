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

// Tail reads the deltas of a chain one by one, while a backup process is still writing them.
//
// While the backup process stays the same, each delta costs one read and one short listing. After reading a delta, the
// tail checks that no newer epoch exists, because a process that is taking over may have missed that delta and would
// then replace it (B11). When there is a newer epoch, the tail reads the chains again, and follows the links of the
// new process.
type Tail struct {
	At         Location
	Identities Identities
	// After is the last delta that the caller has processed. The caller advances it after each call of Next.
	After Link
	// Final makes Next also return a last delta that a new backup process might still replace (B11). Set it only if
	// the caller will apply no delta after those that exist now.
	Final bool

	// chain is the chain as it was last read, or nil. It may lack the newest deltas.
	chain *Chain
	// misses counts the calls that have found no manifest for the next delta.
	misses int
}

// missesPerListing is how often Next may find the next manifest absent before it lists the location again. A listing
// tells whether the manifest is not written yet, or was lost or pruned. With this value, a standby lists once in
// three delta intervals.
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
	// Look for a newer epoch only after reading the delta. If there is none now, any backup process that takes over
	// later will see this delta.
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
	rest, err := listEpochFrom(ctx, t.At, t.After.Epoch, t.After.Number)
	switch {
	case err != nil:
		return nil, err
	case !rest.partial && slices.Equal(rest.deltas, []uint64{t.After.Number}):
		return nil, ErrNoDelta
	}
	return t.search(ctx, number)
}

// search finds the delta with this number by reading the chains again, or explains why it does not exist.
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

// skipAll advances the tail to the newest delta, and returns that delta. It returns nil if no delta follows t.After.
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

// errBroken explains why this chain does not continue the previous chain. The argument is the last delta of the
// previous chain.
func (c *Chain) errBroken(last *Delta) error {
	if c.First.BrokenBy == "" {
		return fmt.Errorf("%w with delta %d: %w", ErrChainEnded, last.Number, c.errNoBase())
	}
	return fmt.Errorf("%w with delta %d: %s", ErrChainEnded, last.Number, c.First.BrokenBy)
}
