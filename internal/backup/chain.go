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

	epochs     []epochFiles // the oldest first
	damagedEnd error        // of the manifests after Last
	at         Location
	identities Identities
}

// Base is a full backup from the cut of a delta.
type Base struct {
	Number   uint64
	Time     time.Time
	Manifest Manifest
	At       Location

	epoch    string
	hasUsers bool
}

// IsFollowed reports whether a location holds chains, and not one backup.
func IsFollowed(ctx context.Context, at Location) (bool, error) {
	epochs, err := listEpochs(ctx, at)
	return len(epochs) > 0, err
}

// ReadChains returns the chains of a location, the oldest first. It reads a few manifests and pages of names
// of each, so their Damage may lack a manifest that is missing in the middle.
func ReadChains(ctx context.Context, at Location, ids Identities) ([]*Chain, error) {
	chains, err := readChains(ctx, at, ids, listEpochStart)
	if errors.Is(err, errListAll) {
		return ListChains(ctx, at, ids)
	}
	return chains, err
}

// ListChains is like ReadChains, but lists every file.
func ListChains(ctx context.Context, at Location, ids Identities) ([]*Chain, error) {
	return readChains(ctx, at, ids, listEpoch)
}

func readChains(ctx context.Context, at Location, ids Identities,
	list func(context.Context, Location, string) (epochFiles, error),
) (chains []*Chain, err error) {
	names, err := listEpochs(ctx, at)
	if err != nil {
		return nil, err
	}
	var epochs []epochFiles
	for _, name := range names {
		t, err := list(ctx, at, name)
		if err != nil {
			return nil, err
		}
		epochs = append(epochs, t)
	}
	var unplaced []error // of epochs without a readable delta
	for len(epochs) > 0 {
		c := &Chain{at: at, identities: ids, Damage: unplaced}
		if epochs, err = c.read(ctx, epochs); err != nil {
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

// read follows the links back from the newest of the epochs, and returns those before the chain. It leaves
// Last nil if that epoch has no delta.
func (c *Chain) read(ctx context.Context, epochs []epochFiles) (earlier []epochFiles, err error) {
	t, earlier := epochs[len(epochs)-1], epochs[:len(epochs)-1]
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
		c.First, c.epochs = first, slices.Insert(c.epochs, 0, t)
		i := slices.IndexFunc(earlier, func(e epochFiles) bool { return e.name == first.Previous.Epoch })
		if i < 0 {
			break
		}
		t, earlier = earlier[i].upTo(first.Previous.Number), earlier[:i]
	}
	c.findGaps()
	return earlier, c.readBases(ctx)
}

// firstReadable returns the first of some deltas that is not damaged, or nil.
func (c *Chain) firstReadable(ctx context.Context, t epochFiles, numbers []uint64) (*Delta, error) {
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
	for _, t := range c.epochs {
		for _, n := range t.deltas {
			if n > next {
				c.Damage = append(c.Damage, damage(c.at.Sub(c.epochOf(next)), deltaName(next), "the file is missing"))
			}
			next = n + 1
		}
		if t.partial {
			next = math.MaxUint64
		}
	}
}

func (c *Chain) readBases(ctx context.Context) error {
	for _, t := range c.epochs {
		for _, n := range t.bases {
			b := Base{Number: n, At: c.at.Sub(t.name).Sub(baseName(n)), epoch: t.name}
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

// epochOf returns the epoch of a delta of the chain.
func (c *Chain) epochOf(number uint64) string {
	for _, t := range slices.Backward(c.epochs) {
		if t.deltas[0] <= number {
			return t.name
		}
	}
	return c.epochs[0].name
}

// Delta reads the manifest with a number from First to Last.
func (c *Chain) Delta(ctx context.Context, number uint64) (*Delta, error) {
	return readDelta(ctx, c.at, c.epochOf(number), number, c.identities)
}

// has reports whether a delta is one of the chain's.
func (c *Chain) has(l Link) bool {
	return l == c.First.Previous || c.First.Number <= l.Number && l.Number <= c.Last.Number && c.epochOf(l.Number) == l.Epoch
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
		return damage(c.at.Sub(p.Epoch), deltaName(p.Number), "the file is missing")
	}
	return fmt.Errorf("%w in %s: the first base of its chain is not complete", ErrNoBackup, c.at)
}
