package rocks

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ballast is a file that occupies disk space, which the engine can free if another program fills the disk. The file
// grows with the data, and a small store has no such file. Its content is never read.
type ballast struct {
	config    *Config
	fallocate func(fd int, mode uint32, offset, length int64) error
	// breachedChecks counts the consecutive checks that found the disk so full that a compaction may no longer fit
	// (Reserve.Breached).
	breachedChecks int
	// mustWrite is true if fallocate does not reserve disk space, so the ballast file must be filled with real
	// writes. On ZFS, for example, fallocate reports success but makes a sparse file.
	mustWrite bool
	// overQuota is set once the file has met a quota. It then stays away, because the room left is unknown.
	overQuota bool
}

const ballastName = "BALLAST"

func (b *ballast) path() string { return filepath.Join(b.config.Dir, ballastName) }

// adjust resizes the ballast file in proportion to the table files. If the disk is nearly full for several calls in a
// row, adjust frees the file's space. It does not do so at once, because a program that is still filling the disk would
// take that space too.
func (b *ballast) adjust(tableBytes uint64) {
	c := b.config
	space, err := c.ownSpace()
	if err != nil || b.overQuota {
		return
	}
	if c.nearQuota {
		b.yieldToQuota()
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
		err = b.grow(size, target)
	}
	switch {
	case errors.Is(err, unix.EDQUOT):
		b.yieldToQuota()
	case err != nil:
		c.Log.Warn("cannot resize the ballast file; the store may not start on a full disk", "file", b.path(), "cause", err)
	}
}

func (b *ballast) yieldToQuota() {
	b.overQuota = true
	b.release()
	b.config.Log.Warn("the disk quota is almost used up, so the store has no ballast file until its next start", "remedy", quotaRemedy)
}

// size returns how much disk space the ballast file holds.
func (b *ballast) size() uint64 {
	var stat unix.Stat_t
	if unix.Stat(b.path(), &stat) != nil {
		return 0
	}
	// If the file is filled by ordinary writes, use its length. On ZFS, the block count lags several seconds behind a
	// write.
	if b.mustWrite {
		return uint64(stat.Size)
	}
	return uint64(min(stat.Size, stat.Blocks*512))
}

func (b *ballast) targetBytes(tableBytes uint64) uint64 {
	if tableBytes < ballastFromBytes {
		return 0
	}
	return min(max(tableBytes/tablesPerBallastByte, minBallastBytes), uint64(b.config.reserve))
}

// grow enlarges the ballast file. It can return before the file has the target size, for example if the file system
// cannot preallocate. ballast.adjust then calls it again later.
func (b *ballast) grow(size, target uint64) error {
	f, err := os.OpenFile(b.path(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if !b.mustWrite {
		switch err := b.fallocate(int(f.Fd()), 0, 0, int64(target)); {
		case errors.Is(err, unix.EINTR), err == nil && b.size() == target:
			return nil
		case err != nil && !errors.Is(err, errors.ErrUnsupported):
			return err
		}
		if err := f.Truncate(int64(size)); err != nil {
			return err
		}
		b.mustWrite = true
	}
	// Fill the file with random bytes. A file system could compress zeros, and the file would then reserve no space.
	if _, err := io.CopyN(f, rand.Reader, int64(min(target-size, ballastWriteBytes))); err != nil {
		return err
	}
	return f.Sync()
}

func (b *ballast) release() {
	switch err := os.Remove(b.path()); {
	case err == nil:
		b.config.Log.Warn("deleted the ballast file to make room; it returns when the disk has room", "file", b.path())
	case !errors.Is(err, fs.ErrNotExist):
		b.config.Log.Warn("cannot delete the ballast file", "cause", err)
	}
}
