package diskspace

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

// HoldsFiles reports whether a directory is in use. A missing directory is not, and neither is the root
// of a new file system, which has only lost+found.
func HoldsFiles(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }), err
}
