package backup

import (
	"context"
	"errors"
	"time"
)

// inventory lists the files that a restore to the present needs: those of the newest base, and of the deltas from that
// base on.
//
// A lifecycle rule, a script or a bad disk may remove or change one of these files, which makes all later deltas
// useless. The backup process therefore compares the inventory with the location regularly, and writes a new base if a
// file is lost.
//
// A check reads the manifest of each new delta, and lists each epoch once to find missing and truncated files. It also
// compares the checksums of some files at a limited rate, and the next check continues where it has stopped. The
// maintenance job owns the inventory while it runs.
type inventory struct {
	root Location
	base Base
	// epochs maps the name of each epoch to the files of its deltas that the inventory has read so far.
	epochs map[string][]File
	// last is the number of the newest delta whose files are listed in the field epochs.
	last uint64
	// unread has the files whose checksums are still to be compared in the current pass over all files.
	unread []neededFiles
	// readUntil limits the rate at which files are read for their checksums. Reading a file advances this time by one
	// second, plus the file's size divided by checksumBytesPerSecond. Reading stops once this time has reached the
	// present.
	readUntil time.Time
}

// neededFiles lists the files of the inventory that lie in one directory.
type neededFiles struct {
	at    Location
	files []File
}

func newInventory(root Location, base Base) *inventory {
	return &inventory{root: root, base: base, epochs: map[string][]File{}, last: base.Number - 1, readUntil: time.Now()}
}

// check fails with ErrDamaged if a file that a restore to the newest delta needs is missing or changed. It returns how
// many names it has listed.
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

// addDeltas adds the files of all new deltas. It starts at the given delta, and follows the links back to the last
// delta that the inventory already has.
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
		if d.Number > in.base.Number { // The changes of the delta with the base's number are already in the base.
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

// compareSums compares the checksums of as many files as the rate allows. It also stops when it completes a pass over
// all files, and the next call begins a new pass.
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
