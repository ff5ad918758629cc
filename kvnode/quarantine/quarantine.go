// Package quarantine saves copies of corrupt files for administrators. At startup, a store repairs such files by
// truncating or deleting them. Without a copy, a mistaken repair could destroy a write for good.
//
// The copies from one repair are called a set. Each set is created atomically, as a subdirectory named
// kind-serial-checksum. No program reads the sets. The caller must be the only process that uses the directory.
package quarantine

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/disk/durable"
)

const (
	// maxSets is how many sets are kept. The limit applies separately to each kind of file, so copies of write-ahead
	// logs cannot displace copies of the Raft log.
	maxSets = 3
	// Corrupt files are copied for later inspection only if reserveBytes of disk space remain free afterwards. The
	// store needs this space to start.
	reserveBytes = 64 << 20

	incompleteName = "incomplete"
	causeName      = "CAUSE"
)

// Dir is the directory in which a store saves files before a repair changes them. A nil Dir saves nothing.
type Dir struct {
	path    string
	log     *slog.Logger
	measure func(path string) (diskspace.Space, error)
}

// In returns the subdirectory of dataDir in which files are saved before a repair changes them. The subdirectory is
// created on first use.
func In(dataDir string, log *slog.Logger) *Dir {
	return &Dir{path: filepath.Join(dataDir, "quarantine"), log: log, measure: diskspace.Of}
}

// Keep makes a durable copy of damaged files before the caller repairs them. "kind" names the type of files, such as
// "raft". Only the newest maxSets copies of each kind are kept. If Keep returns an error, the caller must not change
// the files.
func (d *Dir) Keep(kind, cause string, files []string) error {
	if d == nil || len(files) == 0 {
		return nil
	}
	name, err := d.keep(kind, cause, files)
	if err != nil {
		return fmt.Errorf("copy files to %s before a repair (%s): %w", d.path, cause, err)
	}
	d.log.Warn("kept a copy of the files that this start cuts or discards; delete it if no data is missing",
		"copy", filepath.Join(d.path, name), "files", len(files), "cause", cause)
	return nil
}

func (d *Dir) keep(kind, cause string, files []string) (name string, err error) {
	if err := durable.MkdirAll(d.path, 0o700); err != nil {
		return "", err
	}
	sets, serial, err := d.list(kind)
	if err != nil {
		return "", err
	}
	sum, bytes, err := checksum(files)
	if err != nil {
		return "", err
	}
	// Copy the files only if their checksum differs from that of the newest copy. Otherwise a store in a crash loop
	// would save the same files at each start, and the duplicates would displace older copies.
	if len(sets) == 0 || !strings.HasSuffix(sets[len(sets)-1], sum) {
		added := fmt.Sprintf("%s-%06d-%s", kind, serial+1, sum)
		if err := d.add(added, cause, files, bytes); err != nil {
			return "", err
		}
		sets = append(sets, added)
	}
	if err := durable.SyncDir(d.path); err != nil {
		return "", err
	}
	for _, old := range sets[:max(0, len(sets)-maxSets)] {
		d.log.Info("removing the oldest copy from the quarantine", "copy", filepath.Join(d.path, old))
		if err := os.RemoveAll(filepath.Join(d.path, old)); err != nil {
			return "", err
		}
	}
	return sets[len(sets)-1], nil
}

// list returns the subdirectories that were saved for one kind of repair, oldest first, and their highest serial
// number.
func (d *Dir) list(kind string) (sets []string, highest int, err error) {
	entries, err := os.ReadDir(d.path)
	for _, entry := range entries {
		var serial int
		if _, err := fmt.Sscanf(entry.Name(), kind+"-%d-", &serial); err == nil {
			sets = append(sets, entry.Name())
			highest = max(highest, serial)
		}
	}
	return sets, highest, err
}

func checksum(files []string) (sum string, bytes uint64, err error) {
	hash := crc32.NewIEEE()
	for _, path := range files {
		fmt.Fprintln(hash, filepath.Base(path))
		n, err := readInto(hash, path)
		if err != nil {
			return "", 0, err
		}
		bytes += uint64(n)
	}
	return fmt.Sprintf("%08x", hash.Sum32()), bytes, nil
}

func (d *Dir) add(name, cause string, files []string, bytes uint64) error {
	incomplete := filepath.Join(d.path, incompleteName)
	if err := os.RemoveAll(incomplete); err != nil {
		return err
	}
	space, err := d.measure(d.path)
	if err != nil {
		return err
	}
	if needed := bytes + reserveBytes; space.Below(needed) {
		return fmt.Errorf("%w: %d MiB are free and %d MiB are needed: make room or delete older copies",
			diskspace.ErrFull, space.FreeBytes>>20, needed>>20+1)
	}
	if err := os.Mkdir(incomplete, 0o700); err != nil {
		return err
	}
	for _, path := range files {
		if err := copyFile(filepath.Join(incomplete, filepath.Base(path)), path); err != nil {
			return err
		}
	}
	// Write a file that says why the repair was needed. durable.WriteFile also syncs the directory, so the files
	// copied above survive a power failure.
	if err := durable.WriteFile(filepath.Join(incomplete, causeName), []byte(cause+"\n"), 0o600); err != nil {
		return err
	}
	return os.Rename(incomplete, filepath.Join(d.path, name))
}

func copyFile(to, from string) error {
	f, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = readInto(f, from)
	return errors.Join(err, f.Sync(), f.Close())
}

func readInto(w io.Writer, path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return io.Copy(w, f)
}
