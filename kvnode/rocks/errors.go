package rocks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/shard/engine"
)

// Open returns these errors, wrapped in a message with the directory and the remedy. Writes can also fail with
// ErrDiskFull. The errors for corrupt data are in package engine.
var (
	ErrLocked      = errors.New("rocks: the store is in use")
	ErrNewerFormat = errors.New("rocks: the store was written by a newer version")
	ErrDiskFull    = fmt.Errorf("rocks: %w", diskspace.ErrFull)
	ErrDenied      = errors.New("rocks: no permission")
)

// openError classifies a failure to open dir. RocksDB's C API returns only text.
func openError(dir string, err error) error {
	says := func(words ...string) bool { return contains(err, words...) }
	switch {
	case says("lock hold by current process"):
		return fmt.Errorf("%w: this process has %s open already: %w", ErrLocked, dir, err)
	case says("While lock file", "Resource temporarily unavailable"):
		return fmt.Errorf("%w: %s has %s open: stop it, or give this node a directory of its own: %w", ErrLocked, holder(dir), dir, err)
	case says("No space left on device"):
		return fmt.Errorf("%w: %s: make room on its file system, then start again: %w", ErrDiskFull, dir, err)
	case exceedsQuota(err):
		return fmt.Errorf("%w: %s: %s: %w", ErrDiskFull, dir, quotaRemedy, err)
	case says("Permission denied"):
		return fmt.Errorf("%w: %s must belong to the user that runs this process: %w", ErrDenied, dir, err)
	case says("Not implemented"), says("unknown footer version"), says("Unsupported"), says("not linked with the binary"):
		return fmt.Errorf("%w: %s needs a RocksDB that this binary is not linked with: run the version that wrote it: %w", ErrNewerFormat, dir, err)
	case unreadable.MatchString(err.Error()):
		return unusable(dir, err)
	}
	return fmt.Errorf("rocks: open %s: %w", dir, err)
}

// unusable returns the error for a database that is too corrupt to use. The message names no remedy. The node adds
// the remedy after it has asked the placement driver to replace the store.
func unusable(dir string, cause error) error {
	return fmt.Errorf("%w: %s: %w", engine.ErrUnusable, dir, cause)
}

// faultOf wraps the error of a read or write with a description of the operation. If the disk is full, the result
// matches ErrDiskFull.
func faultOf(doing string, err error) error {
	switch {
	case contains(err, "No space left on device"):
		return fmt.Errorf("%w: %s: %w", ErrDiskFull, doing, err)
	case exceedsQuota(err):
		return fmt.Errorf("%w: %s: %w; %s", ErrDiskFull, doing, err, quotaRemedy)
	}
	return fmt.Errorf("rocks: %s: %w", doing, err)
}

func contains(err error, words ...string) bool {
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			return false
		}
	}
	return true
}

// holder names the process that has locked the database, for an error message. The calling process must not hold that
// lock: holder opens and closes the LOCK file, and closing a file releases the caller's POSIX locks on it.
func holder(dir string) string {
	f, err := os.Open(filepath.Join(dir, "LOCK"))
	if err != nil {
		return "another process"
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_RDLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock); err != nil || lock.Type == unix.F_UNLCK || lock.Pid <= 0 {
		return "another process"
	}
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", lock.Pid))
	if err != nil {
		return fmt.Sprintf("process %d", lock.Pid)
	}
	return fmt.Sprintf("process %d (%s)", lock.Pid, strings.TrimSpace(string(name)))
}
