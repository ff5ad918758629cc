package rocks

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ballast is a file that holds disk space for the case that another program takes the reserve.
// It grows with the data, so a small store has none. Its content is never read.
type ballast struct {
	config *Config
	// breachedChecks counts the checks in a row that found the reserve breached.
	breachedChecks int
	// unsupported is set if the file system cannot allocate space in advance.
	unsupported bool
}

func (b *ballast) path() string { return filepath.Join(b.config.Dir, "BALLAST") }

// adjust fits the file to the size of the table files, or releases it. It waits before a release,
// because a program that is still filling the disk would take that space too.
func (b *ballast) adjust(tableBytes uint64) {
	c := b.config
	space, err := c.measure(c.Dir)
	if err != nil || b.unsupported {
		return
	}
	if space.Below(c.reserve.Breached()) {
		b.breachedChecks++
		if b.breachedChecks >= ballastReleaseChecks {
			b.release()
		}
		return
	}
	b.breachedChecks = 0
	switch size, target := b.size(), b.targetBytes(tableBytes); {
	case target < size/2:
		err = os.Truncate(b.path(), int64(target))
	case target > size && space.FreeBytes >= c.reserve.Tight()+target-size:
		err = b.allocate(target)
	}
	if err != nil {
		b.unsupported = errors.Is(err, errors.ErrUnsupported)
		c.Log.Warn("cannot resize the ballast file; the store may not start on a full disk", "file", b.path(), "cause", err)
	}
}

func (b *ballast) size() uint64 {
	info, err := os.Stat(b.path())
	if err != nil {
		return 0
	}
	return uint64(info.Size())
}

func (b *ballast) targetBytes(tableBytes uint64) uint64 {
	if tableBytes < ballastFromBytes {
		return 0
	}
	return min(max(tableBytes/tablesPerBallastByte, minBallastBytes), uint64(b.config.reserve))
}

func (b *ballast) allocate(bytes uint64) error {
	f, err := os.OpenFile(b.path(), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, int64(bytes))
	if errors.Is(err, unix.EINTR) {
		err = nil // the next check goes on
	}
	return errors.Join(err, f.Close())
}

func (b *ballast) release() {
	switch err := os.Remove(b.path()); {
	case err == nil:
		b.config.Log.Warn("deleted the ballast file to make room; it returns when the disk has room", "file", b.path())
	case !errors.Is(err, fs.ErrNotExist):
		b.config.Log.Warn("cannot delete the ballast file", "cause", err)
	}
}
