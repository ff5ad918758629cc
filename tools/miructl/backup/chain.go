package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// Chain is an unbroken series of incremental backups (deltas) in a continuous backup. It includes the full backups
// (bases) made during that series.
//
// A restore needs a base and every delta after it, so a chain covers the time from its first base to its last delta.
// A chain ends when it cannot be continued, for example because the stores no longer have the changes since its last
// delta, or the excluded namespaces have changed. The backup process then begins a new chain in the same location.
//
// Each backup process writes to a directory of its own, called an epoch. A chain may span several epochs, because a
// restarted process continues it. Each delta links to its predecessor by epoch, number and checksum. A reader
// therefore finds a chain by starting at the newest epoch and following these links backwards. A delta that these
// links bypass is not part of the chain (B11).
//
// A Chain describes the location as it was when it was read. Deltas may have been added or pruned since.
type Chain struct {
	// First and Last are the oldest and the newest readable incremental backup.
	First, Last *Delta
	// Bases lists the full backups that are complete and have all their files, the oldest first.
	Bases []Base
	// Damage has an error for each full or incremental backup that is missing or corrupt. For an incremental backup,
	// only the manifest is checked, not the data files.
	Damage []error

	// epochs lists the directories that hold this chain's backups, the oldest first.
	epochs []epochFiles
	// setBack lists the deltas after First that begin a [period], the newest first.
	setBack []*Delta
	// ended is true if no more incremental backups will be added to this Chain, because the location has a newer
	// Chain.
	ended bool
	// sameKeysFrom is the number of the first incremental backup after the last change of the encryption keys. It is
	// zero if all backups from First to Last use the same keys.
	sameKeysFrom uint64
	// damagedEnd holds the errors of any unreadable incremental backups that come after c.Last. It is nil if c.Last
	// really is the newest.
	damagedEnd error
	// rereads counts the pauses of readListed.
	rereads    int
	at         Location
	identities Identities
}

// Base is a full backup within a continuous backup. Each base shares its cut with one delta. Number and Time are
// those of this delta.
type Base struct {
	Number   uint64
	Time     time.Time
	Manifest Manifest
	At       Location

	// epoch names the directory of the backup process that wrote this full backup.
	epoch    string
	hasUsers bool
}

// ReadChains returns the chains at a location, the oldest first. To save requests, it lists only the first and last
// files of each directory. Chain.Damage may therefore omit a manifest that is missing in the middle of a chain.
func ReadChains(ctx context.Context, at Location, ids Identities) ([]*Chain, error) {
	chains, err := readChains(ctx, at, ids, listEpochStart)
	if errors.Is(err, errListAll) {
		return ListChains(ctx, at, ids)
	}
	return chains, err
}

// ListChains returns the chains in a location. Unlike ReadChains, it lists every file, and so notices every missing
// manifest.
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
	// A directory without any readable incremental backup belongs to no Chain. Keep its errors in "unplaced", and add
	// them to the next older Chain.
	var unplaced []error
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
		// A location that has lost all its deltas counts as empty, so that a backup process can begin again.
		return nil, errors.Join(slices.DeleteFunc(unplaced, func(err error) bool { return errors.Is(err, errUnlisted) })...)
	}
	slices.Reverse(chains)
	return chains, nil
}

// The method "read" fills c with the newest chain. It starts at the newest delta, and follows each delta's link to its
// predecessor. The argument "epochs" lists the directories to search, the oldest first.
//
// The result lists the directories that are older than the chain. If the newest directory has no readable delta,
// c.Last stays nil.
func (c *Chain) read(ctx context.Context, epochs []epochFiles) (earlier []epochFiles, err error) {
	t, earlier := epochs[len(epochs)-1], epochs[:len(epochs)-1]
	newestFirst, err := t.lastDeltas(ctx, c.at)
	if err != nil {
		return nil, err
	}
	slices.Reverse(newestFirst)
	if c.Last, err = c.firstReadable(ctx, t, newestFirst, c.ended); c.Last == nil {
		return earlier, err
	}
	c.damagedEnd = errors.Join(c.Damage...)
	c.First, t = c.Last, t.upTo(c.Last.Number)
	for {
		first, err := c.firstReadable(ctx, t, t.deltas, true)
		if err != nil {
			return nil, err
		}
		if first == nil {
			break
		}
		// If this directory uses other encryption keys than the newest backup, remember the backup number at which
		// the keys changed. Checking one backup per directory is enough, because the keys never change within a
		// directory.
		if first.EncryptedFor != c.Last.EncryptedFor {
			c.sameKeysFrom = max(c.sameKeysFrom, c.First.Number)
		}
		if len(c.epochs) > 0 && !c.First.SetBackFrom.IsZero() {
			c.setBack = append(c.setBack, c.First)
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

// firstReadable tries the given deltas in order, and returns the first one with an intact manifest. It records each
// corrupt manifest in c.Damage. If no delta is readable, it returns nil, with errListAll if the directory was only
// partly listed.
//
// A delta that is gone counts as damage too, unless pruning may have removed it. Pruning never takes the end of the
// newest chain.
func (c *Chain) firstReadable(ctx context.Context, t epochFiles, numbers []uint64, mayBePruned bool) (*Delta, error) {
	for _, n := range numbers {
		var d *Delta
		err := c.readListed(ctx, c.at.Sub(t.name), deltaName(n), func() (err error) {
			d, err = readDelta(ctx, c.at, t.name, n, c.identities)
			return err
		})
		switch {
		case errors.Is(err, errUnlisted) && mayBePruned:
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

// findGaps adds an error to c.Damage for each gap in the numbers of the listed incremental backups.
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

// readBases adds the complete full backups to c.Bases, and the damaged ones to c.Damage.
func (c *Chain) readBases(ctx context.Context) error {
	for _, t := range c.epochs {
		for _, n := range t.bases {
			b := Base{Number: n, At: c.at.Sub(t.name).Sub(baseName(n)), epoch: t.name}
			switch err := c.readListed(ctx, b.At, manifestName, func() error { return b.read(ctx) }); {
			case errors.Is(err, errUnlisted): // Skip a full backup that is still being written, or was interrupted.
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

// read loads the manifest and the time of the full backup, and checks that all its files are present.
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

// epochOf returns the name of the epoch that holds the incremental backup with the given number.
func (c *Chain) epochOf(number uint64) string {
	for _, t := range slices.Backward(c.epochs) {
		if t.deltas[0] <= number {
			return t.name
		}
	}
	return c.epochs[0].name
}

// Delta reads the manifest of one incremental backup. The number must lie between c.First.Number and c.Last.Number.
func (c *Chain) Delta(ctx context.Context, number uint64) (*Delta, error) {
	return readDelta(ctx, c.at, c.epochOf(number), number, c.identities)
}

// The method "has" reports whether the incremental backup l belongs to c. The predecessor of c.First counts too,
// because a reader that has processed it can go on with c.First.
func (c *Chain) has(l Link) bool {
	return l == c.First.Previous || (c.First.Number <= l.Number && l.Number <= c.Last.Number && c.epochOf(l.Number) == l.Epoch)
}

// DamagedEnd returns the errors of the unreadable deltas after c.Last, or nil if c.Last really is the newest.
func (c *Chain) DamagedEnd() error { return c.damagedEnd }

// savesUsers reports whether the backup's newest state includes the cluster's users.
func (c *Chain) savesUsers() bool {
	return c.Last.SavesUsers || (len(c.Bases) > 0 && c.newestBase().hasUsers)
}

func (c *Chain) newestBase() Base { return c.Bases[len(c.Bases)-1] }

// Check fails if the chain has a missing or corrupt backup. Of an incremental backup, only the manifest is checked. A
// new chain whose first full backup is still being written passes the check.
func (c *Chain) Check() error {
	if err := c.errNoBase(); len(c.Bases) == 0 && errors.Is(err, ErrDamaged) {
		return err
	}
	return errors.Join(c.Damage...)
}

// errNoBase explains why there is no full backup from which a restore could start: a file is damaged or missing, or
// the first full backup is not complete yet.
func (c *Chain) errNoBase() error {
	if len(c.Damage) > 0 {
		return errors.Join(c.Damage...)
	}
	if p := c.First.Previous; p != (Link{}) {
		return damage(c.at.Sub(p.Epoch), deltaName(p.Number), "the file is missing")
	}
	return fmt.Errorf("%w in %s: the first base of its chain is not complete", ErrNoBackup, c.at)
}
