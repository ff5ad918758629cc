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
	// ownerName is the file that holds a copy of the store's identity. The store needs the copy if its database
	// becomes unreadable.
	ownerName = "STORE"
	// The files of a replaced store are moved to a numbered directory, such as "set-aside.1". setAsideName is the
	// prefix of that name. Releases up to 0.5 have left directories without a number.
	//
	// The numbered directory is inside the data directory, because a rename cannot cross file systems.
	setAsideName = "set-aside"
	// partialName is a temporary directory that collects the files of a replaced store. It is created only after that
	// store has been removed from the cluster. It gets its final name once it holds all the files.
	partialName = "set-aside.partial"
	// trashName is the name to which a directory is renamed before it is deleted. A crash thus leaves no half-deleted
	// directory under the original name.
	trashName = "set-aside.deleted"
)

// storeFiles are the files and subdirectories of a data directory that are moved away when its store is replaced.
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

// number returns N for a directory named "set-aside.N". It returns zero for any other directory.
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

// checkMovable fails if the store's files cannot be moved aside to make room for a replacement store. That is the
// case if one of them is a mount point or a symbolic link. A mount point cannot be renamed. Renaming a link would
// work, but the new store would then write to the data directory's disk instead of the link's target.
func (d dataDir) checkMovable() error {
	for _, name := range storeFiles {
		var stat unix.Statx_t
		if unix.Statx(unix.AT_FDCWD, d.path(name), unix.AT_SYMLINK_NOFOLLOW, unix.STATX_TYPE, &stat) != nil {
			continue // A missing file need not be moved. Any other error is reported later, when the file is moved.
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

// completeSetAside moves a replaced store's files into a subdirectory of the data directory. It renames them, which
// needs no free disk space. A Raft log outside the data directory is copied instead. The original log is then
// removed, so that the new store can use the log's directory.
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
		// Move the Raft log to a directory beside the replaced store's other files. The store's usual directory for
		// copies of corrupt files is unsuitable, because it keeps only the newest few copies.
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
