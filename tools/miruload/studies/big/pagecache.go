package big

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// dropPageCache evicts the files below a directory from the page cache. It syncs them first,
// because dirty pages cannot be evicted.
func dropPageCache(dir string) error {
	unix.Sync()
	return eachFile(dir, func(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) })
}

// warmPageCache reads the files below a directory, as many as it can before ctx ends.
func warmPageCache(ctx context.Context, dir string) error {
	return eachFile(dir, func(f *os.File) error {
		if ctx.Err() != nil {
			return fs.SkipAll
		}
		_, err := io.Copy(io.Discard, f)
		return err
	})
}

func eachFile(dir string, do func(*os.File) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return nil // a compaction has removed the file
		}
		defer f.Close()
		return do(f)
	})
}
