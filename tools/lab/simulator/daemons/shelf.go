package daemons

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
)

// shelf makes in-memory fakes of RocksDB or etcd behave as if they were stored in real directories. Each directory
// has a marker file that says which fake belongs to it. If the code under test moves or deletes a directory, the
// fake's data thus moves or vanishes too.
type shelf[T interface{ Clone() T }] struct {
	marker string
	create func() T

	mu    sync.Mutex
	items []T
	// frozen[i] is true if the fake database items[i] belongs to a snapshot of a volume, and so must not change. Each
	// directory that is restored from that snapshot gets its own clone of the database.
	frozen []bool
}

// open returns the in-memory fake that belongs to a directory. It creates one if the directory has none.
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

// walk calls "visit" for each fake RocksDB or etcd whose directory is at or below root. It is not an error if root
// does not exist.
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

// freeze adds the in-memory fakes to a volume snapshot. The caller has already copied the volume's files to the
// directory "root". freeze gives that copy its own clones of the fakes, so that later writes do not change the
// snapshot.
func (s *shelf[T]) freeze(root string) error {
	return s.walk(root, func(dir string, item T) error { return s.put(dir, item.Clone(), true) })
}
