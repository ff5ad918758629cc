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

// Tail reads the deltas of a chain as a follower writes them. While that goes on, each costs one read
// and one short listing.
type Tail struct {
	At         Location
	Identities Identities
	// After is the delta that the next must follow. The caller advances it.
	After Link
	// Final also returns a delta that a follower which is just taking over may discard (B11). Set it
	// when no further delta will be applied after the last one that is there.
	Final bool

	chain *Chain // as last read; it may lack the newest deltas
}

// Next returns the delta after t.After, or an error that wraps ErrNoDelta or ErrChainEnded.
func (t *Tail) Next(ctx context.Context) (*Delta, error) {
	d, err := t.next(ctx, t.After.Number+1)
	if err != nil {
		return nil, err
	}
	return d, d.mustFollow(t.After)
}

func (t *Tail) next(ctx context.Context, number uint64) (*Delta, error) {
	if t.chain == nil {
		return t.search(ctx, number)
	}
	if number < t.chain.Last.Number {
		return t.chain.Delta(ctx, number)
	}
	d, err := readDelta(ctx, t.At, t.After.Term, number, t.Identities)
	if err != nil && !errors.Is(err, errMissing) {
		return nil, err
	}
	switch newer := mustBeNewest(ctx, t.At, t.After.Term); { // after the read, or it would prove nothing
	case errors.Is(newer, errSuperseded):
		return t.search(ctx, number)
	case newer != nil:
		return nil, newer
	case d != nil:
		return d, nil
	}
	if _, err := readDelta(ctx, t.At, t.After.Term, t.After.Number, nil); errors.Is(err, errMissing) {
		return t.search(ctx, number)
	}
	return nil, ErrNoDelta
}

// search lists the whole location.
func (t *Tail) search(ctx context.Context, number uint64) (*Delta, error) {
	chains, err := ReadChains(ctx, t.At, t.Identities)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(chains, func(c *Chain) bool { return c.has(t.After) })
	if i < 0 {
		return nil, fmt.Errorf("%w: %s does not hold delta %d of %s, or has pruned it", ErrChainEnded, t.At, t.After.Number, t.After.Term)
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
	if err = mustBeNewest(ctx, t.At, last.link.Term); errors.Is(err, errSuperseded) {
		return nil, ErrNoDelta
	}
	return last, err
}

// errBroken says why the chain does not continue the one that ends with a delta.
func (c *Chain) errBroken(last *Delta) error {
	if c.First.BrokenBy == "" {
		return fmt.Errorf("%w with delta %d: %w", ErrChainEnded, last.Number, c.errNoBase())
	}
	return fmt.Errorf("%w with delta %d: %s", ErrChainEnded, last.Number, c.First.BrokenBy)
}
