package rocks

import (
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// reclaimer frees the disk space of deleted and overwritten values while the disk is nearly full. RocksDB would not
// do so by itself. It compacts only after many writes, and a full store refuses most writes other than deletions.
//
// The reclaimer compacts whole column families. This works even if a family is far larger than the free space,
// because RocksDB compacts Config.pieceBytes at a time, and deletes the old files after each step. Files of the last
// level are rewritten only where newer files overlap them.
type reclaimer struct {
	engine *Engine
	// restUntil is when the reclaimer may next compact column families to free disk space. After each pass over the
	// families, it rests for as long as the pass took, up to maxReclaimRest.
	restUntil time.Time
}

// step makes one pass to free disk space. While the disk is nearly full, it compacts one column family after another.
// It skips families that have had no write since an earlier pass compacted them.
func (r *reclaimer) step() {
	e, began := r.engine, time.Now()
	if began.Before(r.restUntil) {
		return
	}
	if e.freeBelow(e.config.reserve.Low()) {
		e.ifOpen(e.deleteOrphans)
	}
	visited := map[engine.Space]bool{}
	// Compact one column family after another while disk space is short. Stop if a RocksDB snapshot exists, because a
	// compaction could not free the values that the snapshot sees. This only delays the work: the store releases its
	// snapshots before the disk is full.
	for e.freeBelow(e.DiskReserve().Tight()) && e.snapshots.Load() == 0 {
		s, found := r.next(visited)
		if !found {
			break
		}
		visited[s] = true
		e.visitSpace(s, (*family).reclaim)
	}
	r.restUntil = time.Now().Add(min(time.Since(began), maxReclaimRest))
}

// next returns the space that should be compacted next to free disk space: the one with the most deletions. It skips
// the spaces in "visited", and those that have had no write since their last such compaction.
func (r *reclaimer) next(visited map[engine.Space]bool) (best engine.Space, found bool) {
	var most uint64
	r.engine.eachSpace(func(f *family) {
		if n := f.deletions.Load(); !visited[f.space] && !f.reclaimed.Load() && n >= most {
			best, most, found = f.space, n, true
		}
	})
	return best, found
}

func (f *family) reclaim() {
	if !f.mayCompact() {
		return
	}
	f.reclaimed.Store(true)
	f.deletions.Store(0)
	if !f.compactWithinRoom(grocksdb.Range{}, grocksdb.KSkip) {
		f.reclaimed.Store(false)
	}
}

// hasRoomToCompact reports whether the disk has room for the flush with which a compaction begins. Unlike the
// compaction, the flush cannot be cancelled.
func (f *family) hasRoomToCompact() bool {
	return !f.engine.freeBelow(f.engine.config.reserve.Floor() + f.property("rocksdb.cur-size-all-mem-tables"))
}

// compactWithinRoom is like family.compact, but cancels the compaction and returns false if the disk is about to fill
// up. RocksDB compacts a range in several steps, and the finished steps stay in effect.
//
// The function polls the free space, because the space needed cannot be predicted. A step can write anything up to
// the size of its input files, and an open iterator keeps those files from being deleted.
//
// Only one call runs at a time, and a concurrent call returns false at once. Otherwise, cancelling one call's
// compaction would cancel the other's too. RocksDB's C API does not report a cancellation, so the other call would
// wrongly report success.
func (f *family) compactWithinRoom(r grocksdb.Range, lastLevel grocksdb.BottommostLevelCompaction) bool {
	if !f.hasRoomToCompact() {
		return false
	}
	if !f.engine.compacting.TryLock() {
		return false
	}
	defer f.engine.compacting.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.compact(r, lastLevel)
	}()
	e, tick := f.engine, time.NewTicker(roomCheckEvery)
	defer tick.Stop()
	for !e.freeBelow(e.config.reserve.Floor()) {
		select {
		case <-done:
			return true
		case <-tick.C:
		}
	}
	e.db.DisableManualCompaction()
	<-done
	e.db.EnableManualCompaction()
	e.deleteOrphans()
	return false
}
