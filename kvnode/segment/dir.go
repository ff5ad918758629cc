package segment

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/kvnode/quarantine"
)

// Dir is a store's directory of segment files. While it is open no other
// process can open it.
type Dir struct {
	options Options
	// This mutex guards d.lock, the open handle that keeps other processes out of the directory. If the directory is
	// removed, any Writer may recreate it and replace the handle.
	restoring sync.Mutex
	lock      *os.File
}

// Open makes the directory if it is missing, locks it, and fails if its file
// system could not hold the log.
func Open(o Options) (*Dir, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	if err := makePrivate(o.Path); err != nil {
		return nil, err
	}
	if o.FormerPath != "" {
		// Make sure that the previous boot's log directory exists, because Recover will list its files. If the
		// directory was on a tmpfs, a reboot has removed it.
		if err := makePrivate(o.FormerPath); err != nil {
			return nil, err
		}
	}
	if o.Disk {
		if err := durable.SyncParents(o.Path); err != nil {
			return nil, fmt.Errorf("persist the name of the raft log directory: %w", err)
		}
	}
	lock, err := lockDir(o.Path)
	if err != nil {
		return nil, err
	}
	d := &Dir{options: o, lock: lock}
	if err := d.checkSize(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// makePrivate makes a directory that only its owner may enter.
func makePrivate(path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return fmt.Errorf("make the raft log directory: %w; choose another with --raft-log-dir", err)
	}
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("the raft log directory: %w", err)
	}
	if info.Mode().Perm()&0o077 == 0 {
		return nil
	}
	if err := os.Chmod(path, 0o700); err != nil {
		return fmt.Errorf("others may enter the raft log directory, and that cannot be changed: %w; choose another with --raft-log-dir", err)
	}
	return nil
}

func lockDir(path string) (*os.File, error) {
	lock, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("the raft log directory: %w", err)
	}
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		return lock, nil
	}
	lock.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("%w: another process holds %s; stop it, or give this store its own with --raft-log-dir", ErrInUse, path)
	}
	return nil, fmt.Errorf("lock %s: %w", path, err)
}

// Disk reports whether the Raft log is on a disk rather than in memory. If so, records count as written only once
// they are synced.
func (d *Dir) Disk() bool { return d.options.Disk }

// former returns a Dir for reading the previous boot's files. This is d itself, unless the log is moving between
// memory and disk.
func (d *Dir) former() *Dir {
	if d.options.FormerPath == "" {
		return d
	}
	o := d.options
	o.Path, o.Disk, o.FormerPath = o.FormerPath, !o.Disk, ""
	return &Dir{options: o}
}

// Quarantine saves a copy of all segment files that existed at startup, for later inspection. If some logs could not
// be recovered, call it before Sweep or SweepAborted removes their files.
func (d *Dir) Quarantine(cause string) error { return d.former().quarantine(cause) }

func (d *Dir) quarantine(cause string) error {
	names, err := d.list()
	if err != nil {
		return err
	}
	paths := make([]string, len(names))
	for i, n := range names {
		paths[i] = d.path(n)
	}
	return d.options.Quarantine.Keep("raft", cause, paths)
}

// HasLaterFiles reports whether any segment file has the current boot number or a higher one. Call it before
// Dir.Begin creates this boot's files. A true result has two possible causes. Another store has written here, or this
// store's data directory was restored from an old copy.
func (d *Dir) HasLaterFiles() (bool, error) {
	names, err := d.list()
	return slices.ContainsFunc(names, func(n fileName) bool { return n.boot >= d.options.Boot }), err
}

// SweepAborted removes the segment files that failed starts have left behind. It keeps only the files of v.Boot, the
// boot that wrote the valid log. Call it before Dir.Begin creates new files, because the leftovers take up space and
// could have the same names.
func (d *Dir) SweepAborted(v Manifest) error {
	return d.remove(func(n fileName) bool { return n.boot != v.Boot })
}

// Sweep removes the segment files of earlier boots. Call it once the Manifest names only this boot's files and has been
// synced.
func (d *Dir) Sweep() error {
	return d.remove(func(n fileName) bool { return n.boot != d.options.Boot })
}

// RemoveFiles removes all segment files in a directory. Use it only for files that will not be read again. An example
// is the old files on a tmpfs, after the Raft log has moved to disk.
func RemoveFiles(path string) error {
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	d := &Dir{options: Options{Path: path}, lock: lock}
	return errors.Join(d.SweepAborted(Manifest{}), d.Close())
}

// MoveFiles moves the segment files from "path" to the directory "to", where an administrator can inspect them. An
// unreadable file cannot be copied there, so it goes to a subdirectory of "path" instead.
func MoveFiles(path string, to *quarantine.Dir, cause string, log *slog.Logger) (err error) {
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	d := &Dir{options: Options{Path: path, Quarantine: to}, lock: lock}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := d.keepUnreadable(log); err != nil {
		return err
	}
	if err := d.quarantine(cause); err != nil {
		return err
	}
	return d.SweepAborted(Manifest{})
}

func (d *Dir) remove(goes func(fileName) bool) error {
	names, err := d.list()
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range names {
		if goes(n) {
			errs = append(errs, removeFile(d.path(n)))
		}
	}
	return errors.Join(errs...)
}

// removeFile removes a file that may be gone already. The removal is not synced. If the file reappears after a crash,
// it is ignored, because the stored list of valid files no longer has it.
func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove a segment file that is no longer needed: %w", err)
	}
	return nil
}

// Close releases the lock on the directory. The writers must be closed first.
func (d *Dir) Close() error { return d.lock.Close() }

// list returns the directory's segment files in order, and ignores other files.
func (d *Dir) list() ([]fileName, error) {
	entries, err := os.ReadDir(d.options.Path)
	if err != nil {
		return nil, fmt.Errorf("list the raft log directory: %w", err)
	}
	var names []fileName
	for _, e := range entries {
		if n, ok := parseName(e.Name()); ok {
			names = append(names, n)
		}
	}
	sort.Slice(names, func(i, j int) bool { return names[i].before(names[j]) })
	return names, nil
}

func (n fileName) before(m fileName) bool {
	switch {
	case n.boot != m.boot:
		return n.boot < m.boot
	case n.sequence != m.sequence:
		return n.sequence < m.sequence
	}
	return n.number < m.number
}

func (d *Dir) path(n fileName) string { return filepath.Join(d.options.Path, n.String()) }

// header returns the header for a new file of this boot.
func (d *Dir) header(sequence, number uint64) header {
	return header{owner: d.options.Owner, boot: d.options.Boot, sequence: sequence, number: number, disk: d.options.Disk}
}
