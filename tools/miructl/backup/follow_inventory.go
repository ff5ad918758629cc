package backup

import (
	"context"
	"errors"
	"time"
)

// inventory lists the files needed to restore the newest state. They are the files of the newest full backup, and of
// the deltas since then.
//
// An S3 lifecycle rule, a script or a bad disk may remove or change one of these files, which makes all later deltas
// useless. The backup process therefore compares the inventory with the location regularly, and writes a new full
// backup if a file is lost.
//
// A check reads the manifest of each new delta, and lists each directory once to find missing and truncated files.
// Checksums are verified at a limited rate, so each check covers only the next few files. While a check runs, only
// its goroutine may use the inventory.
type inventory struct {
	root Location
	base Base
	// epochs holds the files of the incremental backups that have been added to this inventory so far. They are grouped
	// by epoch.
	epochs map[string][]File
	// last is the number of the newest incremental backup whose files have been added to this inventory.
	last uint64
	// unread has the files whose checksums are still to be compared in the current pass over all files.
	unread []neededFiles
	// readUntil limits the rate at which files are downloaded to verify their checksums. The next download may start
	// only after this time. Each download advances the time by 1 + size/checksumBytesPerSecond seconds.
	readUntil time.Time
}

// neededFiles lists the files in one directory that a restore needs.
type neededFiles struct {
	at    Location
	files []File
}

func newInventory(root Location, base Base) *inventory {
	return &inventory{root: root, base: base, epochs: map[string][]File{}, last: base.Number - 1, readUntil: time.Now()}
}

// check verifies the files that are needed to restore the newest state. It fails with ErrDamaged if a file is missing
// or changed. The result "listed" measures the cost of the check: it is the number of names in the directory
// listings.
func (in *inventory) check(ctx context.Context, newest Link) (listed int, err error) {
	if err := in.checkBase(ctx); err != nil {
		return 0, err
	}
	if err := in.addDeltas(ctx, newest); err != nil {
		return 0, err
	}
	listed = len(in.base.Manifest.Files)
	for epoch, files := range in.epochs {
		at := in.root.Sub(epoch)
		sizes, err := at.List(ctx, func(name string) bool {
			listed++
			return numberIn(anyDeltaFile, name) >= in.base.Number
		})
		if err == nil {
			err = compareSizes(at, files, sizes)
		}
		if err != nil {
			return listed, err
		}
	}
	return listed, in.compareSums(ctx)
}

func (in *inventory) checkBase(ctx context.Context) error {
	err := in.base.read(ctx)
	if errors.Is(err, ErrNoBackup) {
		return damage(in.base.At, manifestName, "the file is missing")
	}
	return err
}

// addDeltas adds the files of all new incremental backups to the list of files to check. It starts at the given
// backup, and walks back to the last one that is already listed.
func (in *inventory) addDeltas(ctx context.Context, newest Link) error {
	added := map[string][]File{}
	for link := newest; link.Number > in.last; {
		d, err := readDelta(ctx, in.root, link.Epoch, link.Number, nil)
		if err != nil {
			return err
		}
		if d.link != link {
			return damage(d.at, deltaName(d.Number), "another delta has replaced it")
		}
		added[link.Epoch] = append(added[link.Epoch], d.manifest)
		// Add the data files only if this incremental backup is newer than the full backup. If their numbers are
		// equal, both come from the same cut, and the full backup already includes the changes.
		if d.Number > in.base.Number {
			added[link.Epoch] = append(added[link.Epoch], d.files()...)
		}
		link = d.Previous
	}
	for epoch, files := range added {
		in.epochs[epoch] = append(in.epochs[epoch], files...)
	}
	in.last = newest.Number
	return nil
}

// compareSums downloads backup files and verifies their checksums, as many as checksumBytesPerSecond allows. Each
// call continues where the previous one stopped. After the last file, the next call starts over.
func (in *inventory) compareSums(ctx context.Context) error {
	now := time.Now()
	if earliest := now.Add(-maxChecksumCredit); in.readUntil.Before(earliest) {
		in.readUntil = earliest
	}
	if len(in.unread) == 0 {
		in.unread = []neededFiles{{in.base.At, in.base.Manifest.Files}}
		for epoch, files := range in.epochs {
			in.unread = append(in.unread, neededFiles{in.root.Sub(epoch), files})
		}
	}
	for len(in.unread) > 0 && in.readUntil.Before(now) {
		next := &in.unread[0]
		if len(next.files) == 0 {
			in.unread = in.unread[1:]
			continue
		}
		f := next.files[0]
		in.readUntil = in.readUntil.Add(time.Duration(1+f.Stored/checksumBytesPerSecond) * time.Second)
		if err := f.compareSum(ctx, next.at); err != nil {
			return err
		}
		next.files = next.files[1:]
	}
	return nil
}
