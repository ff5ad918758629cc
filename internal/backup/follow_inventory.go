package backup

import (
	"context"
	"errors"
	"time"
)

// inventory lists the files that a restore to the present needs: those of the newest base, and of the deltas
// from that base on. A backup process compares it with the location, because a lifecycle rule, a script or a disk
// may remove or change a file, after which all further deltas are useless. The job of maintenance owns it.
//
// A check reads the manifest of each new delta, and finds missing and truncated files by one listing of each
// epoch. It also compares the checksums of some files, and the next check continues after them.
type inventory struct {
	root Location
	base Base
	// epochs has the files of the deltas up to number last, by the name of their epoch.
	epochs map[string][]File
	last   uint64
	// unread are the files whose checksums the present round has yet to compare.
	unread []neededFiles
	// readUntil is the time up to which the bytes that were read have used up checksumBytesPerSecond.
	readUntil time.Time
}

// neededFiles are in one directory.
type neededFiles struct {
	at    Location
	files []File
}

func newInventory(root Location, base Base) *inventory {
	return &inventory{root: root, base: base, epochs: map[string][]File{}, last: base.Number - 1, readUntil: time.Now()}
}

// check fails with ErrDamaged if a delta cannot be restored. It returns how many names it has listed.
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

// addDeltas follows the links back to the deltas that it knows.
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
		if d.Number > in.base.Number { // the base holds the changes of its own delta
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

// compareSums reads as many files as the time since the last check allows, and at most to the end of a round.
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
