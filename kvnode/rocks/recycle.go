package rocks

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// droppedMark is the value of the familyMark record of a column family whose space was dropped.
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
	// This runs after the family is marked as dropped, when no more iterators can be added to its pool.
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

// nextToEmpty returns the column family of a dropped space that has no readers and has not been tried yet, or nil. It
// sets e.emptied, which protects the family from removal.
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

// reuse makes a column family that has been emptied available for a new space.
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

// empty deletes all data and tombstones of a column family without blocking writes. Files of the deeper levels are
// deleted unread. It gives up if the remaining data exceeds maxRecycledBytes or must not be compacted.
func (e *Engine) empty(f *family) (bool, error) {
	if f.isDamaged() { // a damaged family may have been opened with compactions turned off
		return false, nil
	}
	// First flush the record that marks the space as dropped. If damage to the write-ahead log destroyed that record,
	// the space would reappear, either empty or with the data of the family's next space (R47).
	if err := e.flushOwnRecords(); err != nil {
		return false, err
	}
	if err := e.db.DeleteFileInRangeCF(f.handle, grocksdb.Range{}); err != nil {
		return false, err
	}
	if f.blank() {
		return true, nil
	}
	if f.Size().Bytes > e.config.maxRecycledBytes() || !f.mayCompact() {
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
	f.compact(grocksdb.Range{}, grocksdb.KForce)
	// The compaction may have moved a file down with its tombstones.
	err = e.db.DeleteFileInRangeCF(f.handle, grocksdb.Range{})
	return f.blank(), err
}

// removeOne removes the column family whose space was dropped first, skipping a family that is being emptied. The
// removal waits for the commits under way, and blocks further writes. On a full disk nothing is removed.
func (e *Engine) removeOne() error { return e.removeFirst(func(*family) bool { return true }) }

// removeFirst is like removeOne, but considers only the families that the given function selects.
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
	// If a crash leaves the family's familyMark record behind, the next start deletes the record.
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

// unmark deletes a column family's familyMark record. The family is empty or gone, so no sync is needed.
func (e *Engine) unmark(number uint32) error {
	if err := e.db.DeleteCF(e.options.write, e.own.handle, markOf(number)); err != nil {
		return e.fail("forget a dropped space", err)
	}
	return nil
}

// refillOrRemove creates the spare column families that are missing. If it creates none, it removes the family of one
// dropped space that has not been emptied.
func (e *Engine) refillOrRemove() error {
	made, err := e.refill()
	if err != nil && !errors.Is(err, ErrDiskFull) || made > 0 {
		return err
	}
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	return e.removeOne()
}

// gcLoop recycles or removes the column families of dropped spaces, until the engine closes or fails. The store's
// next write reports a failure.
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
