package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// Chain is a sequence of deltas without a gap, with the bases among them. Each moment from its first
// base to its last delta can be restored. It ends when the changes since its last delta are lost.
type Chain struct {
	First, Last *Delta
	// Bases are those that are complete and have all their files, the oldest first.
	Bases []Base
	// Damage names the manifests and bases that are missing or damaged. It says nothing of a delta's parts.
	Damage []error

	terms      []termFiles // the oldest first
	damagedEnd error       // of the manifests after Last
	at         Location
	identities Identities
}

// Base is a full backup from the cut of a delta.
type Base struct {
	Number   uint64
	Time     time.Time
	Manifest Manifest
	At       Location

	term     string
	hasUsers bool
}

// IsFollowed reports whether a location holds chains, and not one backup.
func IsFollowed(ctx context.Context, at Location) (bool, error) {
	terms, err := listTerms(ctx, at)
	return len(terms) > 0, err
}

// ReadChains returns the chains of a location, the oldest first. It reads a few manifests and pages of names
// of each, so their Damage may lack a manifest that is missing in the middle.
func ReadChains(ctx context.Context, at Location, ids Identities) ([]*Chain, error) {
	chains, err := readChains(ctx, at, ids, listTermStart)
	if errors.Is(err, errListAll) {
		return ListChains(ctx, at, ids)
	}
	return chains, err
}

// ListChains is like ReadChains, but lists every file.
func ListChains(ctx context.Context, at Location, ids Identities) ([]*Chain, error) {
	return readChains(ctx, at, ids, listTerm)
}

func readChains(ctx context.Context, at Location, ids Identities,
	list func(context.Context, Location, string) (termFiles, error),
) (chains []*Chain, err error) {
	names, err := listTerms(ctx, at)
	if err != nil {
		return nil, err
	}
	var terms []termFiles
	for _, name := range names {
		t, err := list(ctx, at, name)
		if err != nil {
			return nil, err
		}
		terms = append(terms, t)
	}
	var unplaced []error // of terms without a readable delta
	for len(terms) > 0 {
		c := &Chain{at: at, identities: ids, Damage: unplaced}
		if terms, err = c.read(ctx, terms); err != nil {
			return nil, err
		}
		unplaced = c.Damage
		if c.Last != nil {
			chains, unplaced = append(chains, c), nil
		}
	}
	if len(chains) == 0 {
		return nil, errors.Join(unplaced...)
	}
	slices.Reverse(chains)
	return chains, nil
}

// read follows the links back from the newest of the terms, and returns those before the chain. It leaves
// Last nil if that term has no delta.
func (c *Chain) read(ctx context.Context, terms []termFiles) (earlier []termFiles, err error) {
	t, earlier := terms[len(terms)-1], terms[:len(terms)-1]
	newestFirst, err := t.lastDeltas(ctx, c.at)
	if err != nil {
		return nil, err
	}
	slices.Reverse(newestFirst)
	if c.Last, err = c.firstReadable(ctx, t, newestFirst); c.Last == nil {
		return earlier, err
	}
	c.damagedEnd = errors.Join(c.Damage...)
	c.First, t = c.Last, t.upTo(c.Last.Number)
	for {
		first, err := c.firstReadable(ctx, t, t.deltas)
		if err != nil {
			return nil, err
		}
		if first == nil {
			break
		}
		t.deltas = t.deltas[slices.Index(t.deltas, first.Number):]
		c.First, c.terms = first, slices.Insert(c.terms, 0, t)
		i := slices.IndexFunc(earlier, func(e termFiles) bool { return e.name == first.Previous.Term })
		if i < 0 {
			break
		}
		t, earlier = earlier[i].upTo(first.Previous.Number), earlier[:i]
	}
	c.findGaps()
	return earlier, c.readBases(ctx)
}

// firstReadable returns the first of some deltas that is not damaged, or nil.
func (c *Chain) firstReadable(ctx context.Context, t termFiles, numbers []uint64) (*Delta, error) {
	for _, n := range numbers {
		d, err := readDelta(ctx, c.at, t.name, n, c.identities)
		switch {
		case errors.Is(err, errMissing): // it was pruned just now
		case errors.Is(err, ErrDamaged):
			c.Damage = append(c.Damage, err)
		default:
			return d, err
		}
	}
	if t.partial {
		return nil, errListAll
	}
	return nil, nil
}

func (c *Chain) findGaps() {
	next := c.First.Number
	for _, t := range c.terms {
		for _, n := range t.deltas {
			if n > next {
				c.Damage = append(c.Damage, damage(c.at.Sub(c.termOf(next)), deltaName(next), "the file is missing"))
			}
			next = n + 1
		}
		if t.partial {
			next = math.MaxUint64
		}
	}
}

func (c *Chain) readBases(ctx context.Context) error {
	for _, t := range c.terms {
		for _, n := range t.bases {
			b := Base{Number: n, At: c.at.Sub(t.name).Sub(baseName(n)), term: t.name}
			switch err := b.read(ctx); {
			case errors.Is(err, ErrNoBackup): // it is being written, or was cut off
			case errors.Is(err, ErrDamaged):
				c.Damage = append(c.Damage, err)
			case err != nil:
				return err
			case n >= c.First.Number:
				b.Manifest.Identities = c.identities
				c.Bases = append(c.Bases, b)
			}
		}
	}
	return nil
}

func (b *Base) read(ctx context.Context) (err error) {
	if b.Manifest, err = ReadManifest(ctx, b.At); err != nil {
		return err
	}
	attached, err := b.Manifest.Check(ctx, b.At)
	if err != nil {
		return err
	}
	if attached.Cut() == nil {
		return damage(b.At, attachmentName(CutAttachment), "the file is missing")
	}
	b.Time = attached.Cut().Time
	_, b.hasUsers = attached[UsersAttachment]
	return nil
}

// termOf returns the term of a delta of the chain.
func (c *Chain) termOf(number uint64) string {
	for _, t := range slices.Backward(c.terms) {
		if t.deltas[0] <= number {
			return t.name
		}
	}
	return c.terms[0].name
}

// Delta reads the manifest with a number from First to Last.
func (c *Chain) Delta(ctx context.Context, number uint64) (*Delta, error) {
	return readDelta(ctx, c.at, c.termOf(number), number, c.identities)
}

// has reports whether a delta is one of the chain's.
func (c *Chain) has(l Link) bool {
	return l == c.First.Previous || c.First.Number <= l.Number && l.Number <= c.Last.Number && c.termOf(l.Number) == l.Term
}

// savesUsers reports whether a restore to the last delta offers users.
func (c *Chain) savesUsers() bool {
	return c.Last.SavesUsers || len(c.Bases) > 0 && c.Bases[len(c.Bases)-1].hasUsers
}

// Check fails if a manifest or a base is missing or damaged. A first base may still be incomplete.
func (c *Chain) Check() error {
	if err := c.errNoBase(); len(c.Bases) == 0 && errors.Is(err, ErrDamaged) {
		return err
	}
	return errors.Join(c.Damage...)
}

// errNoBase is the error for a chain of which nothing can be restored up to some delta.
func (c *Chain) errNoBase() error {
	if len(c.Damage) > 0 {
		return errors.Join(c.Damage...)
	}
	if p := c.First.Previous; p != (Link{}) {
		return damage(c.at.Sub(p.Term), deltaName(p.Number), "the file is missing")
	}
	return fmt.Errorf("%w in %s: the first base of its chain is not complete", ErrNoBackup, c.at)
}
