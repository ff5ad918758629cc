package rocks

import (
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// reclaimer frees the disk space of deleted and overwritten values while the disk is nearly full. RocksDB's automatic
// compactions do not help then: they need many writes, and a full store refuses most writes.
//
// The reclaimer compacts whole column families. A family may be far larger than the free space, because RocksDB
// compacts it in small steps and deletes the old files after each step.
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
	// snapshot keeps old values from being freed. The store releases its snapshots before the disk is full, so a
	// later call can continue.
	for e.freeBelow(e.DiskReserve().Tight()) && !e.snapshots.any() {
		s, found := r.next(visited)
		if !found {
			break
		}
		visited[s] = true
		e.visitSpace(s, (*family).reclaim)
	}
	r.restUntil = time.Now().Add(min(time.Since(began), maxReclaimRest))
}

// next chooses the column family to compact next, and returns its engine.Space. It picks the family with the most
// deletions. It skips those in "visited", and those that are unchanged since the reclaimer last compacted them.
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
	c := &f.engine.config
	return c.needRoom(c.reserve.Floor()+f.property("rocksdb.cur-size-all-mem-tables")) == nil
}

// compactWithinRoom compacts a key range. If the disk is about to fill up, it cancels the compaction and returns
// false. The parts of the range that are finished stay compacted.
//
// It polls the free space, because the space needed cannot be predicted. The size of the output is unknown, and open
// iterators can delay the deletion of the input files.
//
// RocksDB can only cancel all manual compactions together, and a cancelled one looks successful. So only one call may
// run at a time. A concurrent call returns false at once.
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
	for e.config.needRoom(e.config.reserve.Floor()) == nil {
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
