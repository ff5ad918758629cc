package rocks

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// DiskReserve returns the free disk space that the engine needs for the compactions that reclaim deleted data.
func (e *Engine) DiskReserve() diskspace.Reserve {
	return max(e.config.reserve, diskspace.Reserve(e.compactionNeed.Load()*3/2))
}

// measureCompactions estimates the disk space that the largest pending compactions need if they run concurrently.
// DiskReserve uses the estimate to decide how much space the store keeps free. A fixed amount would not do: automatic
// compactions grow when they fall behind the writes, and cannot be cancelled when the disk fills.
func (e *Engine) measureCompactions() {
	atOnce := max(1, e.config.BackgroundJobs-1)
	var sizes []uint64
	if e.freeBelow(measureBelowReserves * uint64(atOnce) * uint64(e.config.reserve)) {
		e.eachSpace(func(f *family) { sizes = append(sizes, f.nextCompactions(atOnce)...) })
	}
	slices.Sort(sizes)
	var sum uint64
	for _, bytes := range sizes[max(0, len(sizes)-atOnce):] {
		sum += bytes
	}
	e.compactionNeed.Store(sum)
}

// nextCompactions estimates the sizes in bytes of the column family's pending compactions. The first element of the
// slice is for level 0, which is compacted as a whole. Deeper levels are compacted in pieces of limited size. The
// slice has one further element for each piece, up to maxPieces.
func (f *family) nextCompactions(maxPieces int) []uint64 {
	level0 := f.level0CompactionBytes()
	due := max(level0, f.property("rocksdb.estimate-pending-compaction-bytes")) - level0
	sizes := []uint64{level0}
	for due > 0 && len(sizes) <= maxPieces {
		// Assume the worst case. pieceBytes limits the input of one compaction, but RocksDB may read up to twice as
		// much.
		piece := min(due, 2*f.engine.config.pieceBytes())
		sizes = append(sizes, piece)
		due -= piece
	}
	return sizes
}

// level0CompactionBytes estimates how much data a compaction of level 0 reads. This is the size of level 0 plus the
// size of the target level.
func (f *family) level0CompactionBytes() (bytes uint64) {
	base := f.property("rocksdb.base-level")
	for line := range strings.Lines(f.engine.db.GetPropertyCF("rocksdb.levelstats", f.handle)) {
		var level, files, sizeMiB uint64
		if _, err := fmt.Sscan(line, &level, &files, &sizeMiB); err == nil && (level == 0 || level == base) {
			bytes += sizeMiB << 20
		}
	}
	return bytes
}

// ownSpace returns the part of the file system that lies within the store's capacity. It decides when to reclaim space
// and to refuse data. Work that frees space asks the file system alone; see [diskspace.Capacity].
func (c *Config) ownSpace() (diskspace.Space, error) {
	disk, err := c.measure(c.Dir)
	return c.Capacity.Limit(disk), err
}

// checkRoom fails if the disk is too full to open the database. Opening needs space, because it flushes the content
// of the write-ahead log to table files. Without this check, Debian's RocksDB would abort in an assertion when its
// first write fails, with a message that names no remedy.
func checkRoom(c *Config) error {
	logBytes := walBytesIn(c.Dir)
	// Opening the database needs logBytes of disk space to flush the write-ahead logs. Saving a copy of a corrupt log
	// may take another smallWALBytes. If less is free, make room. First delete the ballast file. Then delete old logs
	// that are kept only for the journal.
	ample := logBytes + smallWALBytes
	err := c.needToOpen(ample)
	if !errors.Is(err, ErrDiskFull) {
		return err
	}
	c.nearQuota = errors.Is(err, unix.EDQUOT)
	(&ballast{config: c}).release()
	releaseArchive(c, ample)
	return c.needToOpen(max(logBytes, smallWALBytes))
}

// needToOpen fails if the file system or a quota leaves less than the given number of bytes.
func (c *Config) needToOpen(bytes uint64) error {
	space, err := c.measure(c.Dir)
	switch {
	case err != nil:
		return fmt.Errorf("rocks: %w", err)
	case space.Below(bytes):
		return fmt.Errorf("%w: %s: %d MiB are free, an open may need %d MiB: make room on its file system",
			ErrDiskFull, c.Dir, space.FreeBytes>>20, bytes>>20)
	case space.Below(2 * bytes):
		return nil // The test for a quota could take the last room from other programs.
	}
	return c.needQuota(bytes)
}

// freeBelow reports whether the store has less than the given number of bytes free within its capacity.
func (e *Engine) freeBelow(bytes uint64) bool {
	space, err := e.config.ownSpace()
	return err == nil && space.Below(bytes)
}

// needCapacity is needRoom for new data, which must also stay within the store's capacity.
func (e *Engine) needCapacity(bytes uint64) error {
	if err := e.config.needRoom(bytes); err != nil || !e.freeBelow(bytes) {
		return err
	}
	return fmt.Errorf("%w: %s: less than %d MiB of the store's capacity are free: delete data, or raise --capacity",
		ErrDiskFull, e.config.Dir, bytes>>20)
}

// needManifestRoom fails if the disk is too full to create or remove a column family. Both operations write the
// MANIFEST. Before RocksDB 9.5, a failure of that write can leave the database without a MANIFEST.
func (e *Engine) needManifestRoom() error { return e.config.needRoom(manifestRoomBytes) }

// needRoom returns ErrDiskFull if the file system is known to have less than the given number of bytes free.
func (c *Config) needRoom(bytes uint64) error {
	if space, err := c.measure(c.Dir); err == nil && space.Below(bytes) {
		return fmt.Errorf("%w: %s: %d MiB are free and %d MiB are needed: make room on its file system",
			ErrDiskFull, c.Dir, space.FreeBytes>>20, bytes>>20)
	}
	return nil
}
