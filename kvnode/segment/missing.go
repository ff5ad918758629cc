package segment

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// Files can disappear under a running store: logind removes a user's shared memory at logout (RemoveIPC), and an
// administrator may delete files by mistake. The logs are still in the replicas' memory, so the Writer frees a
// missing file like any old file (R29b). The Writer rotates until the current file is newer than all missing files.
// Holders then names the replicas whose whole logs must be written again. All files of the worker are invalid while
// the manifest lists a missing file, so a start never uses a part of a log.

// Check looks for files that were removed or replaced. Call it periodically, and call Missing for the result. An
// error means that the check itself failed.
func (w *Writer) Check() error {
	w.restoreFailure = nil
	for _, f := range slices.Backward(w.files) {
		if w.abandoned(f.number) {
			break
		}
		info, err := os.Lstat(w.path(f.number))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("look for the files of the raft log: %w", err)
		}
		if err != nil || inodeOf(info) != f.inode {
			w.newestMissing = f.number
		}
	}
	return nil
}

// Missing reports whether the log depends on a file that is known to be gone.
func (w *Writer) Missing() bool { return w.abandoned(w.files[0].number) }

// abandoned reports whether a file is missing, or is useless because a later one is missing.
func (w *Writer) abandoned(number uint64) bool { return number <= w.newestMissing }

// restore makes and locks the directory again if it was removed or replaced.
func (d *Dir) restore() error {
	d.restoring.Lock()
	defer d.restoring.Unlock()
	locked, err := d.lock.Stat()
	if err != nil {
		return fmt.Errorf("the raft log directory: %w", err)
	}
	found, err := os.Stat(d.options.Path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("the raft log directory: %w", err)
	}
	if err == nil && os.SameFile(locked, found) {
		return nil
	}
	if err := d.makeAgain(deviceOf(locked)); err != nil {
		return fmt.Errorf("%w: %w", ErrVanished, err)
	}
	return nil
}

// makeAgain recreates the removed log directory on the same device, and locks the new directory.
func (d *Dir) makeAgain(device uint64) error {
	path := d.options.Path
	if err := d.checkSamePlace(device); err != nil {
		return err
	}
	if err := makePrivate(path); err != nil {
		return err
	}
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	// This is the only sync for which a worker waits. No other worker may use the directory before the directory's
	// name is durable.
	if d.options.Disk {
		if err := durable.SyncParents(path); err != nil {
			return errors.Join(fmt.Errorf("persist the name of the new raft log directory: %w", err), lock.Close())
		}
	}
	_ = d.lock.Close() // the old lock file was never written
	d.lock = lock
	return nil
}

// checkSamePlace fails if the log's directory would be recreated on a different file system, as happens after an
// unmount. For a log on disk it also fails if the parent directory is missing, which may be a data directory that was
// moved away.
func (d *Dir) checkSamePlace(device uint64) error {
	if d.options.Disk {
		if _, err := os.Stat(filepath.Dir(filepath.Clean(d.options.Path))); err != nil {
			return fmt.Errorf("the directory above it: %w", err)
		}
	}
	place, err := existing(d.options.Path)
	if err != nil {
		return err
	}
	info, err := os.Stat(place)
	if err != nil {
		return err
	}
	if deviceOf(info) != device {
		return fmt.Errorf("%s now lies on another file system, %s", d.options.Path, mountOf(place))
	}
	return nil
}

func deviceOf(info os.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Dev }
