package rocks

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// quotaRemedy is part of every error that a quota has caused.
const quotaRemedy = "raise the quota, and set --capacity a tenth below it, so that the store keeps a reserve"

// needQuota returns ErrDiskFull if a quota keeps the database from writing this much. Most quotas do not show in statfs,
// so it tries to allocate a file without a name. If the file system cannot do that, the result is nil.
// The database must be closed, because its own writes could fail meanwhile.
func (c *Config) needQuota(bytes uint64) error {
	if err := c.allocate(c.Dir, bytes); errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("%w: %s: an open may need %d MiB: %w: %s", ErrDiskFull, c.Dir, bytes>>20, err, quotaRemedy)
	}
	return nil
}

func allocateBriefly(dir string, bytes uint64) error {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Fallocate(fd, 0, 0, int64(bytes))
}

// exceedsQuota reports whether an error of RocksDB quotes EDQUOT, in the words of glibc or of musl.
func exceedsQuota(err error) bool {
	return contains(err, "Disk quota exceeded") || contains(err, "Quota exceeded")
}
