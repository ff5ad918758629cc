package segment

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

const unreadablePrefix = "unreadable-"

// UnreadableDirs lists the subdirectories of a log's directory in which [MoveFiles] has left unreadable files.
func UnreadableDirs(path string) (dirs []string, err error) {
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		if entry.IsDir() && strings.HasPrefix(entry.Name(), unreadablePrefix) {
			dirs = append(dirs, filepath.Join(path, entry.Name()))
		}
	}
	return dirs, err
}

// keepUnreadable moves each segment file that the disk cannot read into a new subdirectory of the log's directory.
// Such a file cannot be copied to another disk. It is not deleted either, because a later read may succeed.
func (d *Dir) keepUnreadable(log *slog.Logger) error {
	names, err := d.list()
	if err != nil {
		return err
	}
	for _, n := range names {
		readErr := checkReadable(d.path(n))
		if !errors.Is(readErr, syscall.EIO) {
			continue
		}
		moved, err := moveToNewSubdirectory(d.path(n))
		if err != nil {
			return fmt.Errorf("%w; move that file aside: %w", readErr, err)
		}
		log.Warn("left an unreadable Raft log file on its disk; check the disk, and see miructl kept ls", "file", moved, "cause", readErr)
	}
	return nil
}

// checkReadable reads a whole file, and returns the first error.
func checkReadable(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(io.Discard, f)
	return err
}

func moveToNewSubdirectory(path string) (moved string, err error) {
	parent := filepath.Dir(path)
	subdirectory, err := os.MkdirTemp(parent, unreadablePrefix)
	if err != nil {
		return "", err
	}
	moved = filepath.Join(subdirectory, filepath.Base(path))
	if err := os.Rename(path, moved); err != nil {
		return "", errors.Join(err, os.Remove(subdirectory))
	}
	return moved, errors.Join(durable.SyncDir(subdirectory), durable.SyncDir(parent))
}
