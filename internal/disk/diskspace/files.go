package diskspace

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

// HoldsFiles reports whether a directory exists and contains anything. It ignores lost+found, which the root of a new
// file system already has.
func HoldsFiles(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }), err
}
