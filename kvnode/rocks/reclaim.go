package rocks

import (
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// reclaimer frees the space of deleted and overwritten values while the disk is nearly full. RocksDB would not do so
// by itself: it compacts only when much is written, and a full store accepts little but deletions.
//
// The reclaimer compacts whole column families. RocksDB does that in pieces of Config.pieceBytes, and deletes the
// input of each piece before it starts the next. A family may therefore be far larger than the free space. Files of
// the last level are rewritten only where newer files overlap them.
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

// next returns the space with the most deletions. It skips spaces that this pass has visited, and spaces that have
// had no write since they were last reclaimed.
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

// compactWithinRoom is like family.compact, but gives up and returns false before the disk is full. The pieces of the
// compaction that have finished stay in effect.
//
// The function watches the disk, because the space needed cannot be predicted. The output of a piece can be anything
// up to the size of its input, and an open iterator keeps the input on the disk.
//
// The function also returns false while another call of it runs. Cancelling one manual compaction cancels all of
// them, and RocksDB's C API does not report that. The other call would thus count its work as done.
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
