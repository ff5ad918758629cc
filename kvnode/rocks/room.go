package rocks

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/diskspace"
)

// checkRoom refuses a disk that cannot take what an open may write: all that
// the write-ahead log holds goes into tables. RocksDB, as Debian builds it,
// aborts the process in an assertion when the first write after an open fails,
// and nobody would read in that what to do.
func checkRoom(c Config) error {
	space, err := diskspace.Of(c.Dir)
	if err != nil {
		return fmt.Errorf("rocks: %w", err)
	}
	if space.Below(c.MaxTotalWALBytes) {
		return fmt.Errorf("%w: %s: %d MiB are free, an open may need %d MiB: make room on its file system, then start again",
			ErrDiskFull, c.Dir, space.FreeBytes>>20, c.MaxTotalWALBytes>>20)
	}
	return nil
}
