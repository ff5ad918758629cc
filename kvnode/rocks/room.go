package rocks

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// DiskReserve returns the free disk space that the engine needs for the compactions that reclaim deleted data.
func (e *Engine) DiskReserve() diskspace.Reserve {
	return max(e.config.reserve, diskspace.Reserve(e.compactionNeed.Load()*3/2))
}

// measureCompactions records the total size of the largest compactions that can run at once, so that DiskReserve
// covers them. RocksDB's automatic compactions cannot be cancelled, and they outgrow the usual reserve when writes
// are faster than compactions.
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

// nextCompactions returns the sizes of the family's next compactions: the compaction of level 0, which cannot be
// divided, and the first pending compactions of the deeper levels.
func (f *family) nextCompactions(maxPieces int) []uint64 {
	level0 := f.level0CompactionBytes()
	due := max(level0, f.property("rocksdb.estimate-pending-compaction-bytes")) - level0
	sizes := []uint64{level0}
	for due > 0 && len(sizes) <= maxPieces {
		piece := min(due, 2*f.engine.config.pieceBytes()) // RocksDB can take up to twice the configured input
		sizes = append(sizes, piece)
		due -= piece
	}
	return sizes
}

// level0CompactionBytes is the size of level 0 and of the level into which it is compacted.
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

// checkRoom fails if the disk lacks the space to flush the write-ahead log, which opening the database does. Without
// this check, Debian's RocksDB would abort in an assertion when its first write fails, with a message that names no
// remedy.
func checkRoom(c Config) error {
	logBytes := walBytesIn(c.Dir)
	space, err := c.measure(c.Dir)
	// The extra space is needed because a torn log is first copied to the quarantine directory.
	if err == nil && space.Below(logBytes+smallWALBytes) {
		(&ballast{config: &c}).release()
		releaseArchive(&c, logBytes+smallWALBytes)
		space, err = c.measure(c.Dir)
	}
	if err != nil {
		return fmt.Errorf("rocks: %w", err)
	}
	if needed := max(logBytes, smallWALBytes); space.Below(needed) {
		return fmt.Errorf("%w: %s: %d MiB are free, an open may need %d MiB: make room on its file system",
			ErrDiskFull, c.Dir, space.FreeBytes>>20, needed>>20)
	}
	return nil
}

func (e *Engine) freeBelow(bytes uint64) bool { return e.needRoom(bytes) != nil }

// needManifestRoom fails if the disk is too full to create or remove a column family. Both operations write the
// MANIFEST. Before RocksDB 9.5, a failure of that write can leave the database without a MANIFEST.
func (e *Engine) needManifestRoom() error { return e.needRoom(manifestRoomBytes) }

// needRoom returns ErrDiskFull if the disk is known to have less than the given number of bytes free.
func (e *Engine) needRoom(bytes uint64) error {
	if space, err := e.config.measure(e.config.Dir); err == nil && space.Below(bytes) {
		return fmt.Errorf("%w: %s: %d MiB are free and %d MiB are needed: make room on its file system",
			ErrDiskFull, e.config.Dir, space.FreeBytes>>20, bytes>>20)
	}
	return nil
}
