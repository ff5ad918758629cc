package kvnode

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/kvnode/segment"
)

const (
	// ownerName is a copy of the store's identity, for a start that cannot read the database.
	ownerName = "STORE"
	// setAsideName holds the files of the last replaced store. It lies within the data directory,
	// which is often a mount point.
	setAsideName = "set-aside"
	// partialName becomes setAsideName. Its existence records that the store was removed.
	partialName = "set-aside.partial"
)

// storeFiles are the entries of a data directory that belong to one store ID. The owner is deleted
// last, so that the next start can go on with an interrupted deletion.
var storeFiles = []string{"db", "db.synced", "raft", ownerName}

// dataDir is the path of a data directory. Each change of it can be repeated after a crash.
type dataDir string

// dirOwner needs no checksum: the placement driver compares it with its record.
type dirOwner struct {
	Cluster   uint64 `json:"cluster"`
	Store     uint64 `json:"store"`
	Directory string `json:"directory"`
}

func (d dataDir) path(name string) string { return filepath.Join(string(d), name) }

func (d dataDir) setAside() dataDir { return dataDir(d.path(setAsideName)) }

func (d dataDir) owner() (dirOwner, error) {
	text, err := os.ReadFile(d.path(ownerName))
	if err != nil {
		return dirOwner{}, err
	}
	var owner dirOwner
	if err := json.Unmarshal(text, &owner); err != nil {
		return dirOwner{}, err
	}
	return owner, nil
}

func (d dataDir) writeOwner(owner dirOwner) error {
	text, err := json.Marshal(owner)
	if err != nil {
		return err
	}
	return durable.WriteFile(d.path(ownerName), text, 0o600)
}

// forgetOwnerIfEmptied lets a directory join as a new store if its database was deleted as a whole.
func (d dataDir) forgetOwnerIfEmptied() error {
	if files, err := os.ReadDir(d.path("db")); len(files) == 0 && ignoreMissing(err) == nil {
		return ignoreMissing(os.Remove(d.path(ownerName)))
	}
	return nil
}

// checkMovable fails if a part of the store lies on another disk. A mount point cannot be renamed.
// A symbolic link can, but the new store would then fill the wrong disk.
func (d dataDir) checkMovable() error {
	for _, name := range storeFiles {
		var stat unix.Statx_t
		if unix.Statx(unix.AT_FDCWD, d.path(name), unix.AT_SYMLINK_NOFOLLOW, unix.STATX_TYPE, &stat) != nil {
			continue // it is missing, or the move reports the error
		}
		if stat.Mode&unix.S_IFMT == unix.S_IFLNK || stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
			return fmt.Errorf("%s is a symbolic link or a mount point, and cannot be set aside", d.path(name))
		}
	}
	return nil
}

func (d dataDir) beginSetAside() error { return durable.MkdirAll(d.path(partialName), 0o700) }

func (d dataDir) settingAside() bool {
	_, err := os.Stat(d.path(partialName))
	return err == nil
}

// completeSetAside moves the store's files, which needs no disk space. They take the place of an
// earlier store's. A Raft log outside of the data directory is deleted: it usually holds memory.
func (d dataDir) completeSetAside(logDir func(dirOwner) string) error {
	partial := dataDir(d.path(partialName))
	for _, name := range storeFiles {
		err := os.Rename(d.path(name), partial.path(name))
		if ignoreMissing(err) != nil {
			return err
		}
	}
	if err := errors.Join(durable.SyncDir(string(partial)), durable.SyncDir(string(d))); err != nil {
		return err
	}
	if owner, err := partial.owner(); err == nil {
		if err := ignoreMissing(segment.RemoveFiles(logDir(owner))); err != nil {
			return err
		}
	}
	if err := d.setAside().delete(); err != nil {
		return err
	}
	if err := os.Rename(string(partial), string(d.setAside())); err != nil {
		return err
	}
	return durable.SyncDir(string(d))
}

func (d dataDir) delete() error {
	for _, name := range storeFiles {
		if err := os.RemoveAll(d.path(name)); err != nil {
			return err
		}
	}
	return os.RemoveAll(string(d))
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
