package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/disk/durable"
)

// reserveBytes is the space that a backup leaves free on its disk. On a small disk the reserve is at most a tenth of
// the capacity. A store or a placement driver may share the disk, and would stop if the disk filled up.
const reserveBytes = 64 << 20

var errReserve = errors.New("too little free space")

// directory is a Location in the local file system. Its files are readable only by their owner. Only one goroutine may
// write through it.
type directory struct {
	path string
	// created is set if a write has created the directory. Remove then deletes the directory together with its last
	// file.
	created bool
	// space returns the free and total bytes of the disk. Tests replace it.
	space func(dir string) (free, total uint64)
}

// Directory returns a Location for a local directory. The first write creates the directory if necessary. The parent
// directory must already exist.
func Directory(path string) Location { return &directory{path: path, space: diskSpace} }

func (d *directory) String() string { return d.path }

// PartBytes begins small enough that a backup of 512 MiB has a file for each [section]. It grows, so that the manifest
// stays small: 100 TiB take 29,000 files.
func (d *directory) PartBytes(earlier int) int64 { return (64 << 20) * int64(1+earlier/256) }

func (d *directory) List(ctx context.Context, match func(string) bool) (map[string]int64, error) {
	entries, err := os.ReadDir(d.path)
	if err != nil && !isAbsent(d.path, err) {
		return nil, err
	}
	var names []string
	for _, entry := range entries {
		if match(entry.Name()) {
			names = append(names, entry.Name())
		}
	}
	return d.Sizes(ctx, names...)
}

func (d *directory) Sizes(_ context.Context, names ...string) (map[string]int64, error) {
	sizes := map[string]int64{}
	for _, name := range names {
		path := filepath.Join(d.path, name)
		switch info, err := os.Stat(path); {
		case err == nil:
			sizes[name] = info.Size()
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		case !isAbsent(path, err):
			sizes[name] = 0
		}
	}
	return sizes, nil
}

// isAbsent reports whether an error of a path means that nothing has its name. A link to a disk that is not mounted gives
// the same error, but must not pass for a file that was never written.
func isAbsent(path string, err error) bool {
	if !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	info, err := os.Lstat(path)
	return err != nil || info.Mode()&fs.ModeSymlink == 0
}

func (d *directory) NamesAfter(_ context.Context, after string) (names []string, more bool, err error) {
	dir, err := os.Open(d.path)
	if isAbsent(d.path, err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	defer dir.Close()
	names, err = dir.Readdirnames(0)
	return slices.DeleteFunc(names, func(name string) bool { return name <= after }), false, err
}

func (d *directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(d.path, name))
}

func (d *directory) WriteFile(_ context.Context, name string, data []byte) error {
	if err := d.ensureExists(); err != nil {
		return err
	}
	return d.explain(durable.WriteFile(filepath.Join(d.path, name), data, 0o600))
}

// ensureExists creates the directory durably, unless it exists.
func (d *directory) ensureExists() error {
	if err := os.Mkdir(d.path, 0o700); err == nil {
		d.created = true
	} else if !errors.Is(err, fs.ErrExist) {
		return d.explain(err)
	}
	return durable.SyncParents(d.path)
}

func (d *directory) Create(name string) (Writer, error) {
	if err := d.ensureExists(); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(d.path, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, d.explain(err)
	}
	return fileWriter{d, file}, nil
}

func (d *directory) Remove(_ context.Context, name string) error {
	path := filepath.Join(d.path, name)
	// Check first that the file exists. On a read-only disk, os.Remove reports the read-only error even for a missing
	// file.
	if _, err := os.Lstat(path); err == nil {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	if d.created {
		_ = os.Remove(d.path) // Remove the directory too if it is now empty. Otherwise this call fails harmlessly.
	}
	return nil
}

func (d *directory) Sub(name string) Location {
	return &directory{path: filepath.Join(d.path, name), space: d.space}
}

// explain adds the directory's path and a remedy to an error that means a full or read-only disk. It returns other
// errors unchanged.
func (d *directory) explain(err error) error {
	switch {
	case errors.Is(err, errReserve), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("the disk of the backup directory %s is full (%w): free some space, or choose a directory on another disk", d.path, err)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("the backup directory %s is read-only (%w): mount it for writing; under systemd, create it and add it to "+
			"the unit's ReadWritePaths (docs/operations/by-hand.md#run-the-backup-as-a-service)", d.path, err)
	}
	return err
}

// diskSpace returns the free and total bytes of the file system that holds a directory, or zeros if they are unknown.
func diskSpace(dir string) (free, total uint64) {
	space, _ := diskspace.Of(dir)
	return space.FreeBytes, space.CapacityBytes
}

type fileWriter struct {
	in   *directory
	file *os.File
}

// Write appends a block to the file. It fails if the disk is nearly full, to leave reserveBytes for other programs.
// Checking the free space in every call is cheap, because blocks are large and calls are few.
func (w fileWriter) Write(block []byte) (int, error) {
	free, total := w.in.space(w.in.path)
	if reserve := min(reserveBytes, total/10); free < reserve {
		return 0, w.in.explain(fmt.Errorf("%w: a backup leaves %s for other programs", errReserve, humanize.IBytes(reserve)))
	}
	n, err := w.file.Write(block)
	return n, w.in.explain(err)
}

func (w fileWriter) Commit(context.Context) error {
	if err := errors.Join(w.file.Sync(), w.file.Close()); err != nil {
		return w.in.explain(err)
	}
	return durable.SyncDir(w.in.path)
}

func (w fileWriter) Abandon() { _ = w.file.Close() }
