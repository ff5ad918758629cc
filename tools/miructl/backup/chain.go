package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// Chain is a sequence of consecutive deltas in a continuous backup, together with the bases that were made from their
// cuts.
//
// A restore needs a base and every delta after it, so a chain can restore each moment from its first base to its last
// delta. A chain ends when the stores no longer have the changes since its last delta. The backup process then begins
// a new chain in the same location.
//
// A chain may span several epochs, because a restarted backup process continues it. Each delta links to its
// predecessor by epoch, number and checksum. A reader therefore finds a chain by starting at the newest epoch and
// following these links backwards. A delta that no successor links to is not part of the chain (B11).
//
// A Chain describes the location as it was when it was read. Deltas may have been added or pruned since.
type Chain struct {
	// First and Last are the oldest and the newest readable delta.
	First, Last *Delta
	// Bases lists the bases that are complete and have all their files, the oldest first.
	Bases []Base
	// Damage has an error for each missing or damaged manifest or base. The parts of deltas are not checked.
	Damage []error

	// epochs lists the files of each epoch of the chain, the oldest first.
	epochs []epochFiles
	// ended says that the location has a newer chain.
	ended bool
	// sameKeysFrom is the number of the delta from which on all deltas are encrypted for the same recipients as the
	// chain's last delta. It is zero if that holds for the whole chain.
	sameKeysFrom uint64
	// damagedEnd is the error for the unreadable manifests that follow the last readable delta, or nil.
	damagedEnd error
	at         Location
	identities Identities
}

// Base is a full backup within a continuous backup. It was made from the same consistent snapshot (cut) as a delta,
// and has that delta's number and time.
type Base struct {
	Number   uint64
	Time     time.Time
	Manifest Manifest
	At       Location

	// epoch is the name of the directory that holds the base.
	epoch    string
	hasUsers bool
}

// IsFollowed reports whether a location holds a continuous backup rather than a single one.
func IsFollowed(ctx context.Context, at Location) (bool, error) {
	epochs, err := listEpochs(ctx, at)
	return len(epochs) > 0, err
}

// ReadChains returns the chains of a location, the oldest first. To save requests, it lists only the first and last
// files of each epoch directory. Chain.Damage may therefore omit a manifest that is missing in the middle of a chain.
func ReadChains(ctx context.Context, at Location, ids Identities) ([]*Chain, error) {
	chains, err := readChains(ctx, at, ids, listEpochStart)
	if errors.Is(err, errListAll) {
		return ListChains(ctx, at, ids)
	}
	return chains, err
}

// ListChains is like ReadChains, but lists every file, and so finds every missing manifest.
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
	var unplaced []error // the damage of epochs that have no readable delta
	for len(epochs) > 0 {
		c := &Chain{at: at, identities: ids, Damage: unplaced, ended: len(chains) > 0}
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

// read fills the chain. It starts at the newest of the given epoch directories, and follows the deltas' links to
// their predecessors. It returns the epochs that precede the chain. It leaves c.Last nil if the newest epoch has no
// readable delta.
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
		if first.EncryptedFor != c.Last.EncryptedFor { // only a new backup process can change the recipients
			c.sameKeysFrom = max(c.sameKeysFrom, c.First.Number)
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

// firstReadable tries the deltas with the given numbers in order, and returns the first whose manifest is intact, or
// nil. It adds an error to c.Damage for each damaged manifest that it meets.
func (c *Chain) firstReadable(ctx context.Context, t epochFiles, numbers []uint64) (*Delta, error) {
	for _, n := range numbers {
		d, err := readDelta(ctx, c.at, t.name, n, c.identities)
		switch {
		case errors.Is(err, errMissing): // the delta was pruned just now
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

// findGaps adds an error to c.Damage for each gap in the numbers of the listed deltas.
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

// readBases adds the complete bases to c.Bases, and the damaged ones to c.Damage.
func (c *Chain) readBases(ctx context.Context) error {
	for _, t := range c.epochs {
		for _, n := range t.bases {
			b := Base{Number: n, At: c.at.Sub(t.name).Sub(baseName(n)), epoch: t.name}
			switch err := b.read(ctx); {
			case errors.Is(err, ErrNoBackup): // the base is still being written, or was interrupted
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

// read loads the manifest and the time of the base, and checks that all its files are present.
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

// epochOf returns the name of the epoch directory that holds the chain's delta with this number.
func (c *Chain) epochOf(number uint64) string {
	for _, t := range slices.Backward(c.epochs) {
		if t.deltas[0] <= number {
			return t.name
		}
	}
	return c.epochs[0].name
}

// Delta reads the manifest of one delta. The number must lie between c.First.Number and c.Last.Number.
func (c *Chain) Delta(ctx context.Context, number uint64) (*Delta, error) {
	return readDelta(ctx, c.at, c.epochOf(number), number, c.identities)
}

// has reports whether the linked delta belongs to the chain, or immediately precedes its first delta.
func (c *Chain) has(l Link) bool {
	return l == c.First.Previous || c.First.Number <= l.Number && l.Number <= c.Last.Number && c.epochOf(l.Number) == l.Epoch
}

// savesUsers reports whether a restore to the last delta could restore users.
func (c *Chain) savesUsers() bool {
	return c.Last.SavesUsers || len(c.Bases) > 0 && c.Bases[len(c.Bases)-1].hasUsers
}

// Check fails if a manifest or a base is missing or damaged. It accepts a new chain whose first base is not complete
// yet.
func (c *Chain) Check() error {
	if err := c.errNoBase(); len(c.Bases) == 0 && errors.Is(err, ErrDamaged) {
		return err
	}
	return errors.Join(c.Damage...)
}

// errNoBase explains why the chain has no usable base: a file is damaged or missing, or the first base is not complete
// yet.
func (c *Chain) errNoBase() error {
	if len(c.Damage) > 0 {
		return errors.Join(c.Damage...)
	}
	if p := c.First.Previous; p != (Link{}) {
		return damage(c.at.Sub(p.Epoch), deltaName(p.Number), "the file is missing")
	}
	return fmt.Errorf("%w in %s: the first base of its chain is not complete", ErrNoBackup, c.at)
}
