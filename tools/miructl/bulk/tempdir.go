package bulk

import (
	"os"

	"golang.org/x/sys/unix"
)

// largeTempDir is on a disk even where /tmp is a tmpfs. A container may lack it, or have it read-only.
const largeTempDir = "/var/tmp"

// tempDir returns the directory for each [Spool].
func tempDir() string {
	if os.Getenv("TMPDIR") == "" && unix.Access(largeTempDir, unix.W_OK|unix.X_OK) == nil {
		return largeTempDir
	}
	return os.TempDir()
}

// WarnIfTempDirIsInMemory is for commands whose temporary files grow with the data.
func WarnIfTempDirIsInMemory(warnf func(format string, args ...any)) {
	const tmpfs, ramfs = 0x01021994, 0x858458f6 // Package unix has these only on Linux.
	var fs unix.Statfs_t
	if dir := tempDir(); unix.Statfs(dir, &fs) == nil && (fs.Type == tmpfs || fs.Type == ramfs) {
		warnf("the temporary copy of the data takes memory, because %s is not on a disk: set TMPDIR to a directory that is", dir)
	}
}
