package rocks

import (
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// reclaimer frees the space of deleted and overwritten values while the disk is tight. RocksDB
// compacts only when much is written, and a full store accepts little but tombstones.
//
// It compacts whole families. RocksDB does that in pieces of Config.pieceBytes and deletes the
// input of each before the next, so a family may be far larger than the free space. Files of the
// last level are rewritten only where newer ones overlap them.
type reclaimer struct {
	engine *Engine
	// restUntil is the end of a pause, which keeps the loop from compacting more than half of the time.
	restUntil time.Time
}

// step compacts each column family that was written to since the reclaimer last visited it.
func (r *reclaimer) step() {
	e, began := r.engine, time.Now()
	if began.Before(r.restUntil) {
		return
	}
	if e.freeBelow(e.config.reserve.Low()) {
		e.ifOpen(e.deleteOrphans)
	}
	visited := map[engine.Space]bool{}
	// Do not compact while a snapshot exists, because the snapshot keeps old values alive. The store releases its
	// snapshots when the disk is low.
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

// next returns the space with the most deletions among those that are due.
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

// compactWithinRoom is compact, but gives up and returns false before the disk is full. The
// pieces that were finished remain.
//
// It watches the disk, because the need cannot be predicted: the output of a piece lies between
// nothing and its input, and an open iterator keeps the input on the disk.
//
// It also returns false while another call runs. A cancellation ends all manual compactions, and
// RocksDB's C API does not report that, so the other call would count its work as done.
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
