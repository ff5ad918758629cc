package kvnode

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/kvnode/quarantine"
	"github.com/miruvor/miruvor/kvnode/segment"
)

const (
	// ownerName is the file with a copy of the store's identity, for a start that cannot read the database.
	ownerName = "STORE"
	// setAsideName, followed by a dot and a number, names a directory with the files of a replaced store. That
	// directory lies within the data directory, because the data directory is often a mount point. Releases up to 0.5
	// use the name without a number, and delete only the directory of that name.
	setAsideName = "set-aside"
	// partialName is the directory that receives the files while they are being set aside. It is renamed once it is
	// complete. Its existence records that the store was removed from the cluster.
	partialName = "set-aside.partial"
	// trashName holds files while they are being deleted, so that a crash leaves no half-deleted directory under its
	// original name.
	trashName = "set-aside.deleted"
)

// storeFiles are the entries of a data directory that belong to one store ID.
var storeFiles = []string{"db", "db.synced", "raft", "quarantine", summaryName, ownerName}

// dataDir is the path of a data directory. The methods that change the directory can safely be repeated after a
// crash.
type dataDir string

// dirOwner identifies the store that a data directory belongs to. It is saved in the file ownerName. The file needs
// no checksum, because the placement driver compares the content with its own record.
type dirOwner struct {
	Cluster   uint64 `json:"cluster"`
	Store     uint64 `json:"store"`
	Directory string `json:"directory"`
}

func (d dataDir) path(name string) string { return filepath.Join(string(d), name) }

// setAside lists the directories of replaced stores, oldest first.
func (d dataDir) setAside() (all []dataDir, err error) {
	entries, err := os.ReadDir(string(d))
	for _, entry := range entries {
		if dir := dataDir(d.path(entry.Name())); entry.IsDir() && (entry.Name() == setAsideName || dir.number() > 0) {
			all = append(all, dir)
		}
	}
	slices.SortFunc(all, func(a, b dataDir) int { return cmp.Compare(a.number(), b.number()) })
	return all, err
}

func (d dataDir) name() string { return filepath.Base(string(d)) }

// number returns the number in the name of a directory that was set aside, or zero for any other directory.
func (d dataDir) number() int {
	digits, found := strings.CutPrefix(d.name(), setAsideName+".")
	if n, err := strconv.Atoi(digits); found && err == nil {
		return n
	}
	return 0
}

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

// forgetOwnerIfEmptied removes the store's identity and summary files if the whole database was deleted. The
// directory can then join as a new store.
func (d dataDir) forgetOwnerIfEmptied() error {
	if files, err := os.ReadDir(d.path("db")); len(files) == 0 && ignoreMissing(err) == nil {
		return errors.Join(ignoreMissing(os.Remove(d.path(summaryName))), ignoreMissing(os.Remove(d.path(ownerName))))
	}
	return nil
}

// checkMovable fails if one of the store's files or directories is a mount point or a symbolic link, and so cannot be
// set aside. A mount point cannot be renamed. A symbolic link can, but the new store would then fill the wrong disk.
func (d dataDir) checkMovable() error {
	for _, name := range storeFiles {
		var stat unix.Statx_t
		if unix.Statx(unix.AT_FDCWD, d.path(name), unix.AT_SYMLINK_NOFOLLOW, unix.STATX_TYPE, &stat) != nil {
			continue // the entry is missing, or else the later move will report the error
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

// completeSetAside moves a replaced store's files into a subdirectory, which needs no disk space. A Raft log outside
// the data directory is copied there too, because the new store needs the log's directory.
func (d dataDir) completeSetAside(logDir func(dirOwner) string, log *slog.Logger) error {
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
		// Use a separate quarantine directory. In the store's own quarantine, later repairs could displace these
		// files.
		copies := quarantine.In(partial.path("raft"), log)
		if err := ignoreMissing(segment.MoveFiles(logDir(owner), copies, "the store was replaced", log)); err != nil {
			return err
		}
	}
	earlier, err := d.setAside()
	if err != nil {
		return err
	}
	number := 1
	if len(earlier) > 0 {
		number = earlier[len(earlier)-1].number() + 1
	}
	if err := os.Rename(string(partial), d.path(fmt.Sprintf("%s.%d", setAsideName, number))); err != nil {
		return err
	}
	return durable.SyncDir(string(d))
}

// deleteSetAside deletes one directory with the files of a replaced store.
func (d dataDir) deleteSetAside(dir dataDir) error {
	if err := d.emptyTrash(); err != nil {
		return err
	}
	if err := os.Rename(string(dir), d.path(trashName)); err != nil {
		return err
	}
	if err := durable.SyncDir(string(d)); err != nil {
		return err
	}
	return d.emptyTrash()
}

func (d dataDir) emptyTrash() error { return os.RemoveAll(d.path(trashName)) }

// sizeBytes returns the size of the directory's files. It skips those that it cannot read.
func (d dataDir) sizeBytes() (total uint64) {
	_ = filepath.Walk(string(d), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			total += uint64(info.Size())
		}
		return nil
	})
	return total
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
