package rocks

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Shadow is a temporary database with the content of a stopped store's. It can be read and written, while the
// original stays as it is, even on a read-only disk.
//
// RocksDB never changes a table file, so the shadow has symbolic links to those. It has copies of the other files, of
// which only the write-ahead logs are large. It runs no compaction, which would copy the tables.
type Shadow struct {
	*Engine
	scratch string
	// lock keeps a store from starting on the original, and from deleting its tables. It is nil if there is no LOCK.
	lock *os.File
}

// OpenShadow opens a shadow of the database in c.Dir, in the directory for temporary files. It fails with ErrLocked
// if a store has the database open.
func OpenShadow(c Config) (_ *Shadow, err error) {
	original, err := filepath.Abs(c.Dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(original, "CURRENT")); err != nil {
		return nil, err
	}
	s := &Shadow{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if s.lock, err = lockForReading(original); err != nil {
		return nil, err
	}
	if s.scratch, err = os.MkdirTemp("", "miruvor-shadow-"); err != nil {
		return nil, err
	}
	c.Dir, c.NoCompactions = filepath.Join(s.scratch, "db"), true
	if err := mirror(original, c.Dir); err != nil {
		return nil, err
	}
	if s.Engine, err = openWithoutLoops(c); err != nil {
		return nil, err
	}
	return s, nil
}

// Close deletes the shadow, and unlocks the original.
func (s *Shadow) Close() (err error) {
	if s.Engine != nil {
		err = s.Engine.Close()
	}
	err = errors.Join(err, os.RemoveAll(s.scratch))
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	return err
}

// lockForReading takes RocksDB's file lock in shared mode, which needs no permission to write.
func lockForReading(dir string) (*os.File, error) {
	f, err := os.Open(filepath.Join(dir, "LOCK"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})
	if err == nil {
		return f, nil
	}
	f.Close()
	if errors.Is(err, unix.EAGAIN) {
		return nil, fmt.Errorf("%w: %s has %s open", ErrLocked, holder(dir), dir)
	}
	return nil, fmt.Errorf("rocks: lock %s: %w", dir, err)
}

func mirror(from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for _, entry := range entries {
		name := entry.Name()
		switch {
		case entry.IsDir(), name == "LOCK", name == ballastName, strings.HasPrefix(name, "LOG"):
		case filepath.Ext(name) == ".sst":
			err = os.Symlink(filepath.Join(from, name), filepath.Join(to, name))
		default:
			err = copyFile(filepath.Join(from, name), filepath.Join(to, name))
		}
		if err != nil {
			return err
		}
	}
	if err := copyFile(markPath(from), markPath(to)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}
