package cluster

import (
	"io/fs"
	"path/filepath"
	"syscall"
)

// LogBytes returns the total size of the stores' Raft log files. The logs are normally on tmpfs, so this is memory
// that the stores use on top of their resident size. The result is 0 unless `miructl playground` started the cluster.
func (c *Cluster) LogBytes() (sum int64) {
	// Ignore the error. It means that the cluster was not started by `miructl playground`. The list of stores is then
	// empty, and the result is 0.
	ready, _ := c.Ready()
	for _, s := range ready.Stores {
		_ = filepath.WalkDir(s.LogDir, func(path string, _ fs.DirEntry, _ error) error {
			var stat syscall.Stat_t
			if syscall.Stat(path, &stat) == nil { // Skip the file if Stat fails, because the store may just have deleted it.
				sum += stat.Blocks * 512
			}
			return nil
		})
	}
	return sum
}
