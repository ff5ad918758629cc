package rocks

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/diskspace"
)

// checkRoom refuses a disk without room to flush the write-ahead log, as an open does.
// Debian's RocksDB aborts in an assertion if the first write after an open fails, with a
// message that names no remedy.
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

// needManifestRoom guards the creation and removal of a family. Both write the
// MANIFEST, and before version 9.5 a failure there can leave RocksDB without one.
// A quarter of what an open needs holds the MANIFEST and OPTIONS of 256 families.
func (e *Engine) needManifestRoom() error { return e.needRoom(e.config.MaxTotalWALBytes / 4) }

// needRoom returns ErrDiskFull if the disk is known to have fewer bytes free.
func (e *Engine) needRoom(bytes uint64) error {
	if space, err := diskspace.Of(e.config.Dir); err == nil && space.Below(bytes) {
		return fmt.Errorf("%w: %s: %d MiB are free and %d MiB are needed: make room on its file system",
			ErrDiskFull, e.config.Dir, space.FreeBytes>>20, bytes>>20)
	}
	return nil
}
