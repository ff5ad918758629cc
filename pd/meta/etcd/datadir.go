package etcd

import (
	"errors"
	"fmt"
	"os"

	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/disk/durable"
)

// These errors come from checking the data directory before etcd starts. Without the checks, etcd would hang if the
// directory is in use, and panic if the disk is full.
var (
	ErrInUse    = errors.New("the directory of the placement driver is in use")
	ErrDiskFull = errors.New("the disk is full")
)

// lockDir creates and locks the directory. The lock lasts until the returned file is closed or the process ends.
func lockDir(dir string) (*os.File, error) {
	// Create etcd's subdirectories here, because etcd would not sync their directory entries.
	if err := durable.MkdirAll(datadir.ToSnapDir(dir), 0o700); err != nil {
		return nil, fmt.Errorf("make the directory of the embedded etcd: %w; choose another with --data-dir", err)
	}
	if err := checkRoom(dir); err != nil {
		return nil, err
	}
	place, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("the directory of the embedded etcd: %w", err)
	}
	err = unix.Flock(int(place.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		return place, nil
	}
	place.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("%w: another process holds %s: stop it, or give this one its own with --data-dir", ErrInUse, dir)
	}
	return nil, fmt.Errorf("lock %s: %w", dir, err)
}

// syncFileNames syncs the directory entries of the log and the database that etcd creates at its first start. etcd
// itself syncs only the files' contents. A power failure could otherwise lose the log file, and etcd would restart
// with an empty log that does not match its database.
func syncFileNames(dir string) error {
	if err := errors.Join(durable.SyncDir(datadir.ToWALDir(dir)), durable.SyncDir(datadir.ToSnapDir(dir))); err != nil {
		return fmt.Errorf("persist the files of the embedded etcd: %w", err)
	}
	return nil
}

// checkRoom fails if the disk has too little free space for the log file that etcd preallocates at each start.
func checkRoom(dir string) error {
	space, err := diskspace.Of(dir)
	if err != nil {
		return err
	}
	if space.Below(uint64(wal.SegmentSizeBytes)) {
		return fmt.Errorf("%w: %s: %d MiB are free, the embedded etcd makes a file of %d MiB at its start: make room on its file system, then start again",
			ErrDiskFull, dir, space.FreeBytes>>20, wal.SegmentSizeBytes>>20)
	}
	return nil
}
