package rocks

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// For each column family in use, the engine stores a record with the number of the family's space. When the space is
// dropped, droppedMark replaces that number.
const droppedMark = "dropped"

// DropSpace removes a space permanently, by syncing a record that marks its column family as dropped. gcLoop frees
// the disk space later.
func (e *Engine) DropSpace(s engine.Space) error {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	if err := e.dropSpace(s); err != nil {
		return err
	}
	if len(e.pendingDrop) <= maxPendingDrops {
		return nil
	}
	return e.removeOne()
}

func (e *Engine) dropSpace(s engine.Space) error {
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return err
	}
	if s == engine.Local {
		return errors.New("rocks: the local space cannot be dropped")
	}
	f := e.spaces[s]
	if f == nil {
		return fmt.Errorf("%w: %d", engine.ErrNoSpace, s)
	}
	if err := e.db.PutCF(e.options.sync, e.own.handle, markOf(f.number), []byte(droppedMark)); err != nil {
		return e.fail("mark a space as dropped", err)
	}
	// On return, destroy the idle iterators that the family keeps for reuse. By then f.dropped is set, so the family
	// accepts no further ones.
	defer f.destroyKept()
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.spaces, s)
	f.dropped.Store(true)
	e.pendingDrop = append(e.pendingDrop, f)
	return nil
}

// recycle empties the column family of one dropped space for reuse, and reports whether it has done so. Emptying is
// slow while RocksDB is busy, so it runs without the locks that would block CreateSpace or DropSpace.
func (e *Engine) recycle() (bool, error) {
	e.recycleMu.Lock()
	defer e.recycleMu.Unlock()
	defer e.clearEmptied()
	var tried []*family
	for {
		f, err := e.nextToEmpty(tried)
		if err != nil || f == nil {
			return false, err
		}
		emptied, err := e.empty(f)
		if err != nil {
			return false, e.fail("empty "+name(f.number), err)
		}
		if emptied {
			return true, e.reuse(f)
		}
		tried = append(tried, f)
	}
}

// nextToEmpty chooses the column family of a dropped space, to be emptied for reuse. It skips families that still
// have readers or are listed in "tried", and returns nil if none is left. It sets e.emptied to the chosen family, so
// that the family is not removed while it is being emptied.
func (e *Engine) nextToEmpty(tried []*family) (*family, error) {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return nil, err
	}
	at := slices.IndexFunc(e.pendingDrop, func(f *family) bool { return f.idle() && !slices.Contains(tried, f) })
	if at < 0 {
		return nil, nil
	}
	e.emptied = e.pendingDrop[at]
	return e.emptied, nil
}

func (e *Engine) clearEmptied() {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	e.emptied = nil
}

// reuse is called once the column family of a dropped space has been emptied. It adds the family to e.spares, where a
// new space can take it.
func (e *Engine) reuse(f *family) error {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.unmark(f.number); err != nil {
		return err
	}
	e.removePendingDrop(slices.Index(e.pendingDrop, f))
	e.addSpare(newFamily(e, f.number, f.handle))
	return nil
}

// empty deletes all data and tombstones of a column family without blocking writes, and reports whether it succeeded.
// First it deletes the table files of all levels except level 0. Then it removes the remaining data with a range
// deletion and a compaction.
//
// It gives up if the remaining data exceeds maxRecycledBytes, if a file is corrupt, or if compactions are turned off.
func (e *Engine) empty(f *family) (bool, error) {
	// Never reuse a family that has had a corrupt file. The engine opens such a family with compactions turned off,
	// and a new space would inherit that setting.
	if f.isDamaged() {
		return false, nil
	}
	// The record that the space was dropped may so far be only in the write-ahead log, which can become corrupt.
	// Flush the record to a table file before deleting any data. If the record were lost, the dropped space would
	// reappear, either empty or with another space's data (R47).
	if err := e.flushOwnRecords(); err != nil {
		return false, err
	}
	if err := e.db.DeleteFileInRangeCF(f.handle, grocksdb.Range{}); err != nil {
		return false, err
	}
	if f.blank() {
		return true, nil
	}
	if f.heldBytes() > e.config.maxRecycledBytes() || !f.mayCompact() {
		return false, nil
	}
	last, _, err := f.lastKey()
	if errors.Is(err, engine.ErrDamaged) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	e.gate.RLock()
	err = e.db.DeleteRangeCF(e.options.write, f.handle, nil, append(last, 0))
	e.gate.RUnlock()
	if err != nil {
		return false, err
	}
	e.config.emptying()
	f.compact(grocksdb.Range{}, grocksdb.KForce)
	// Delete any table files that remain. The compaction may have moved a file of tombstones to a deeper level
	// instead of deleting it.
	err = e.db.DeleteFileInRangeCF(f.handle, grocksdb.Range{})
	return f.blank(), err
}

// removeOne removes the column family of one dropped space from RocksDB. The removal waits for the commits under way,
// and blocks further writes. On a full disk nothing is removed.
func (e *Engine) removeOne() error { return e.removeFirst(func(*family) bool { return true }) }

// removeFirst removes the column family of one dropped space from RocksDB. It takes the first family in e.pendingDrop
// for which "matches" returns true, skipping the one that is being emptied for reuse. On a full disk it removes
// nothing.
func (e *Engine) removeFirst(matches func(*family) bool) error {
	at := slices.IndexFunc(e.pendingDrop, func(f *family) bool { return f != e.emptied && matches(f) })
	if at < 0 || e.needManifestRoom() != nil {
		return nil
	}
	f, err := e.remove(at)
	if err != nil {
		return err
	}
	f.unref()
	// Delete the engine's record about the removed family. If a crash prevents this, the record is deleted at the
	// next start.
	e.gate.RLock()
	defer e.gate.RUnlock()
	return e.unmark(f.number)
}

func (e *Engine) remove(at int) (*family, error) {
	e.gate.Lock()
	defer e.gate.Unlock()
	if err := e.writable(); err != nil {
		return nil, err
	}
	f := e.pendingDrop[at]
	if err := e.db.DropColumnFamily(f.handle); err != nil {
		return nil, e.fail("remove "+name(f.number), err)
	}
	e.removePendingDrop(at)
	return f, nil
}

func (e *Engine) removePendingDrop(i int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.pendingDrop = slices.Delete(e.pendingDrop, i, i+1)
}

// unmark deletes a column family's mark. The deletion is not synced. The family is already empty or gone, so it does no
// harm if a crash brings the mark back.
func (e *Engine) unmark(number uint32) error {
	if err := e.db.DeleteCF(e.options.write, e.own.handle, markOf(number)); err != nil {
		return e.fail("forget a dropped space", err)
	}
	return nil
}

// refillOrRemove tops up the pool of empty column families for future spaces. If the pool needs none, it removes the
// family of one dropped space instead. It never does both in one call, because each action blocks writes.
func (e *Engine) refillOrRemove() error {
	made, err := e.refill()
	if (err != nil && !errors.Is(err, ErrDiskFull)) || made > 0 {
		return err
	}
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	return e.removeOne()
}

// gcLoop empties the column families of dropped spaces for reuse, or removes them. It runs until the engine closes or
// an error occurs. Such an error makes all later writes fail, so the store learns of it from its next write.
func (e *Engine) gcLoop() {
	often, seldom := time.NewTicker(recycleEvery), time.NewTicker(blockEvery)
	defer often.Stop()
	defer seldom.Stop()
	for {
		var err error
		select {
		case <-e.closing:
			return
		case <-often.C:
			if _, err = e.recycle(); err == nil {
				err = e.removeDamaged()
			}
		case <-seldom.C:
			err = e.refillOrRemove()
		}
		if err != nil {
			return
		}
	}
}
