package cluster

import (
	"io/fs"
	"path/filepath"
	"syscall"
)

// LogBytes returns the space that the stores' Raft logs take. On tmpfs, that space is memory in addition to the
// resident size of the processes. The result is 0 for systems other than Miruvor.
func (c *Cluster) LogBytes() (sum int64) {
	ready, _ := c.Ready() // only a playground has a ready file
	for _, s := range ready.Stores {
		_ = filepath.WalkDir(s.LogDir, func(path string, _ fs.DirEntry, _ error) error {
			var stat syscall.Stat_t
			if syscall.Stat(path, &stat) == nil { // the store may have deleted the file meanwhile
				sum += stat.Blocks * 512
			}
			return nil
		})
	}
	return sum
}
