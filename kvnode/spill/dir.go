// Package spill lets a lagging member catch up without a snapshot (R43). When committed Raft entries must leave
// memory, the package writes them to files on the data disk.
//
// The files are a cache. They are never synced, take no part in votes or recovery, and do not outlive the process. So
// no other release has to read their format. The position and checksum of each block stay in memory, so a read
// detects a damaged, truncated or swapped file.
//
// One goroutine owns a Dir and all its Logs. Other goroutines may call only the methods named Bytes.
package spill

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
)

const (
	suffix = ".spill"
	// blocksPerFile is the number of blocks in one spill file. At the store's default block size, a file holds 64
	// MiB. Disk space is freed only in whole files.
	blocksPerFile = 256
	// freePerUsedByte is how many bytes of the disk must stay free for each byte in the spill files. The files thus
	// take at most a quarter of the space that would be free without them.
	freePerUsedByte = 3
)

// ErrNoRoom means that the files have reached their share of the disk.
var ErrNoRoom = errors.New("spilled entries would take more than a quarter of the free disk space")

// Options describe a Dir. All are required.
type Options struct {
	// Path is the directory of the files. It is created when the first entries arrive.
	Path string
	// BlockBytes is the target size of a block, which is read as a whole.
	BlockBytes int
	// FreeBytes returns the free space of the disk. The value may be a second old.
	FreeBytes func() uint64
}

// Dir holds the files of all replicas of a store.
type Dir struct {
	options    Options
	lastNumber uint64 // the number of the last file that this process has created
	bytes      atomic.Int64
}

// NewDir returns a Dir, without doing any I/O. Call RemoveFiles before the first append.
func NewDir(o Options) *Dir { return &Dir{options: o} }

// Bytes is the size of all files.
func (d *Dir) Bytes() int64 { return d.bytes.Load() }

// RemoveFiles removes all spill files. At a start these are the files of an earlier process, and at a stop the files
// of this process.
func (d *Dir) RemoveFiles() error {
	names, err := os.ReadDir(d.options.Path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if filepath.Ext(name.Name()) == suffix {
			err = errors.Join(err, os.Remove(filepath.Join(d.options.Path, name.Name())))
		}
	}
	return err
}

func (d *Dir) hasRoom(bytes int) bool {
	return uint64(d.Bytes()+int64(bytes))*freePerUsedByte <= d.options.FreeBytes()
}

// newPath returns a path that this process has not used.
func (d *Dir) newPath(prefix string) (string, error) {
	d.lastNumber++
	name := fmt.Sprintf("%s-%06d%s", prefix, d.lastNumber, suffix)
	// Do not use MkdirAll: if the store's data directory has been removed, it must not reappear.
	err := os.Mkdir(d.options.Path, 0o700)
	if err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	return filepath.Join(d.options.Path, name), nil
}
