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

// Segment files can disappear while the store runs. For example, systemd-logind removes a user's shared memory at
// logout (RemoveIPC), or an administrator deletes files by mistake. The replicas still have their logs in memory, so
// the logs can be written again (R29b).
//
// The Writer first switches to a file that is newer than all missing files. Writer.Holders then returns the replicas
// whose whole logs must be written again.
//
// If the store restarts before that is done, there is no risk of loading a partial log. The stored list of valid
// files still includes a missing file, so the store rejects all of the worker's files.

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

// abandoned reports whether the segment file with this number has become useless, because it or a later file has
// disappeared. A restart can replay only a series of files without gaps, so the files before a gap are useless too.
func (w *Writer) abandoned(number uint64) bool { return number <= w.newestMissing }

// restore recreates and locks the Raft log's directory if it was removed or replaced.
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
	// Sync the parent directories, so that the new directory survives a power failure. This must finish before
	// another worker writes files into it. Nowhere else does a worker block on a sync.
	if d.options.Disk {
		if err := durable.SyncParents(path); err != nil {
			return errors.Join(fmt.Errorf("persist the name of the new raft log directory: %w", err), lock.Close())
		}
	}
	_ = d.lock.Close() // an error does not matter, because nothing was written to this file
	d.lock = lock
	return nil
}

// checkSamePlace checks that a vanished log directory can safely be recreated. It fails if the path now leads to a
// different file system, for example after an unmount. For a log on disk, it also fails if the parent directory is
// missing, because the data directory may have been moved.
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
