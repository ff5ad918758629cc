package diskspace

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Limits for counting the files of a [Capacity].
const (
	// A count is repeated before writes at fastestBytesPerSecond could have used up the room that it found, but within
	// these bounds.
	fastestBytesPerSecond    = 4 << 30
	minCountAge, maxCountAge = 200 * time.Millisecond, 10 * time.Second
	// countShare keeps the counting below 1/countShare of the time, however many files there are.
	countShare = 20
	// maxCountedFiles ends a count. A store has that many table files at 32 TiB.
	maxCountedFiles = 1 << 20
)

// Capacity is how much of its file system a store may use. It is needed where statfs shows more than the store has:
// under most quotas, and on a shared disk. A nil Capacity sets no limit. The methods are safe for concurrent use.
//
// The file system does not enforce a capacity. So the store uses it to decide when to refuse data and when to reclaim
// space, but never whether it may start or compact. Otherwise a store above its capacity could not get below it.
type Capacity struct {
	bytes uint64
	dirs  []string
	now   func() time.Time

	used atomic.Uint64
	// counting guards countAt. No caller waits for it, because the last count is good enough.
	counting sync.Mutex
	countAt  time.Time
}

// NewCapacity limits the files below the directories to the given size, or returns nil if that is zero. The directories
// may be symbolic links, contain each other, or not exist yet.
func NewCapacity(bytes uint64, dirs ...string) *Capacity {
	if bytes == 0 {
		return nil
	}
	return &Capacity{bytes: bytes, dirs: dirs, now: time.Now}
}

// Limit returns the part of a file system that lies within the capacity.
func (c *Capacity) Limit(disk Space) Space {
	if c == nil {
		return disk
	}
	c.countIfDue()
	own := Space{CapacityBytes: c.bytes, FreeBytes: c.freeBytes()}
	if disk.CapacityBytes == 0 {
		return own
	}
	return Space{CapacityBytes: min(own.CapacityBytes, disk.CapacityBytes), FreeBytes: min(own.FreeBytes, disk.FreeBytes)}
}

// Bytes returns the capacity.
func (c *Capacity) Bytes() uint64 { return c.bytes }

// UsedBytes returns the size of the files at the last count.
func (c *Capacity) UsedBytes() uint64 { return c.used.Load() }

func (c *Capacity) freeBytes() uint64 { return c.bytes - min(c.bytes, c.used.Load()) }

func (c *Capacity) countIfDue() {
	if !c.counting.TryLock() {
		return
	}
	defer c.counting.Unlock()
	began := c.now()
	if began.Before(c.countAt) {
		return
	}
	c.used.Store(allocatedBytes(c.dirs, maxCountedFiles))
	fillsMs := min(c.freeBytes()/(fastestBytesPerSecond/1000), uint64(maxCountAge.Milliseconds()))
	c.countAt = began.Add(max(minCountAge, time.Duration(fillsMs)*time.Millisecond, countShare*c.now().Sub(began)))
}

// fileCount adds up the blocks of files, as du and quotas do. It skips what it cannot read, because files come and go
// meanwhile.
type fileCount struct {
	bytes     uint64
	filesLeft int
	// seen holds the directories, and the files with several hard links.
	seen map[fileID]bool
}

type fileID struct{ device, inode uint64 }

func allocatedBytes(dirs []string, maxFiles int) uint64 {
	c := fileCount{filesLeft: maxFiles, seen: map[fileID]bool{}}
	for _, dir := range dirs {
		c.add(dir, syscall.Stat)
	}
	return c.bytes
}

func (c *fileCount) add(path string, stat func(string, *syscall.Stat_t) error) {
	var file syscall.Stat_t
	if c.filesLeft == 0 || stat(path, &file) != nil {
		return
	}
	c.filesLeft--
	isDir := file.Mode&syscall.S_IFMT == syscall.S_IFDIR
	if isDir || file.Nlink > 1 {
		id := fileID{uint64(file.Dev), file.Ino} //nolint:unconvert // Dev is signed on macOS.
		if c.seen[id] {
			return
		}
		c.seen[id] = true
	}
	c.bytes += uint64(file.Blocks) * 512
	if isDir {
		c.addEntries(path)
	}
}

func (c *fileCount) addEntries(path string) {
	dir, err := os.Open(path)
	if err != nil {
		return
	}
	defer dir.Close()
	for err == nil && c.filesLeft > 0 {
		var names []string
		names, err = dir.Readdirnames(1024)
		for _, name := range names {
			c.add(filepath.Join(path, name), syscall.Lstat)
		}
	}
}
