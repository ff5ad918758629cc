package rocks

import "fmt"

// checkRoom refuses a disk without room to flush the write-ahead log, as an open does.
// Debian's RocksDB aborts in an assertion if the first write after an open fails, with a
// message that names no remedy.
func checkRoom(c Config) error {
	space, err := c.measure(c.Dir)
	if err != nil {
		return fmt.Errorf("rocks: %w", err)
	}
	if needed := max(walBytesIn(c.Dir), smallWALBytes); space.Below(needed) {
		return fmt.Errorf("%w: %s: %d MiB are free, an open may need %d MiB: make room on its file system, then start again",
			ErrDiskFull, c.Dir, space.FreeBytes>>20, needed>>20)
	}
	return nil
}

// needManifestRoom guards the creation and removal of a family. Both write the
// MANIFEST, and before version 9.5 a failure there can leave RocksDB without one.
func (e *Engine) needManifestRoom() error { return e.needRoom(manifestRoomBytes) }

// needRoom returns ErrDiskFull if the disk is known to have fewer bytes free.
func (e *Engine) needRoom(bytes uint64) error {
	if space, err := e.config.measure(e.config.Dir); err == nil && space.Below(bytes) {
		return fmt.Errorf("%w: %s: %d MiB are free and %d MiB are needed: make room on its file system",
			ErrDiskFull, e.config.Dir, space.FreeBytes>>20, bytes>>20)
	}
	return nil
}
