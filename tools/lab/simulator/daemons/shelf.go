package daemons

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
)

// shelf ties simulated state in memory to real directories. A marker file in each directory holds the index of that
// directory's state. If the product moves or deletes a directory, the simulated state thus moves or vanishes too.
type shelf[T interface{ Clone() T }] struct {
	marker string
	create func() T

	mu    sync.Mutex
	items []T
	// frozen marks the items that belong to snapshots of volumes. Each directory that is restored from a snapshot
	// gets its own clone of the item.
	frozen []bool
}

// open returns the simulated state of a directory. It creates the state if the directory has none.
func (s *shelf[T]) open(dir string) (T, error) {
	item, frozen, err := s.read(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		item = s.create()
	case frozen:
		item = item.Clone()
	default:
		return item, err
	}
	return item, s.put(dir, item, false)
}

func (s *shelf[T]) read(dir string) (item T, frozen bool, err error) {
	text, err := os.ReadFile(filepath.Join(dir, s.marker))
	if err != nil {
		return item, false, err
	}
	i, err := strconv.Atoi(string(text))
	if err != nil {
		return item, false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.items[i], s.frozen[i], nil
}

func (s *shelf[T]) put(dir string, item T, frozen bool) error {
	s.mu.Lock()
	number := strconv.Itoa(len(s.items))
	s.items, s.frozen = append(s.items, item), append(s.frozen, frozen)
	s.mu.Unlock()
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, s.marker), []byte(number), 0o600))
}

// walk visits the states below a directory, which need not exist.
func (s *shelf[T]) walk(root string, visit func(dir string, item T) error) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || entry.Name() != s.marker {
			return err
		}
		item, err := s.open(filepath.Dir(path))
		if err != nil {
			return err
		}
		return visit(filepath.Dir(path), item)
	})
}

// freeze clones the simulated states below a directory that has just been copied. Later changes to the original
// directory then do not affect the copy.
func (s *shelf[T]) freeze(root string) error {
	return s.walk(root, func(dir string, item T) error { return s.put(dir, item.Clone(), true) })
}
