// Package durable makes the names of files and directories survive a power cut.
//
// Syncing a file does not persist its name: POSIX requires a sync of the
// directory that holds the name, and the same for each directory above it.
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// MkdirAll is os.MkdirAll followed by SyncParents. It syncs even if the directory already exists, because the
// directory's creator may not have synced.
func MkdirAll(path string, perm fs.FileMode) error {
	if err := os.MkdirAll(path, perm); err != nil {
		return err
	}
	return SyncParents(path)
}

// SyncParents makes a path survive a power cut. It syncs each parent directory, up to the root of the path's file
// system.
//
// It skips directories that it cannot read or sync, for example in a sandbox. That is acceptable, because this
// process did not create such directories.
func SyncParents(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	for parent := filepath.Dir(path); parent != path && sameDevice(path, parent); path, parent = parent, filepath.Dir(parent) {
		err := SyncDir(parent)
		if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EROFS) && !errors.Is(err, syscall.EINVAL) {
			return err
		}
	}
	return nil
}

// sameDevice reports whether two paths are on the same device. It returns true if it cannot tell.
func sameDevice(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) != nil || syscall.Stat(b, &second) != nil || first.Dev == second.Dev
}

// SyncDir persists the names that were created, renamed or removed in dir.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// WriteFile replaces a file atomically and persists it. Only one process may
// write the file at a time.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	temporary := path + ".tmp"
	f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return SyncDir(filepath.Dir(path))
}
