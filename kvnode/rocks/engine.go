package rocks

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/sched"
	"github.com/miruvor/miruvor/shard/engine"
)

// Engine is one open RocksDB database. Its mutex fields are locked in this order: upkeep, recycleMu, familiesMu,
// gate, mu.
type Engine struct {
	config  Config
	options *options
	db      *grocksdb.DB
	own     *family // the column family with the engine's own records
	mark    *syncMark
	hot     *hot
	damaged *damageList

	// The next two embedded fields implement engine.Journal.
	journalIndex
	archive

	compacting sync.Mutex // allows only one call of compactWithinRoom at a time

	manifest manifestRecorder
	// regressed is set if Open found that synced data is missing.
	regressed error
	gap       string // describes the gap that Open found in the write-ahead logs, if any

	// upkeep keeps the engine from closing while a background loop uses a column family. The loops take the read
	// lock, and closing takes the write lock.
	upkeep sync.RWMutex
	// recycleMu is held while the column family of a dropped space is emptied for reuse. This can take long.
	recycleMu  sync.Mutex
	familiesMu sync.Mutex // serializes changes to the set of families
	// gate is held shared during each write to RocksDB, and exclusively to remove a column family or close the
	// engine.
	gate sync.RWMutex

	mu          sync.RWMutex // mu guards the next four fields. It is never held during a call to RocksDB.
	spaces      map[engine.Space]*family
	spares      []*family // empty column families, ready for CreateSpace
	pendingDrop []*family // pendingDrop holds the column families of dropped spaces, in the order of the drops.
	closed      bool      // set only while e.upkeep, e.gate and e.mu are all locked

	emptied *family // the dropped column family that is being emptied; guarded by familiesMu

	// Column families and spaces get their IDs from one counter. serial is the highest ID so far. familiesMu guards
	// it.
	serial uint32

	closing chan struct{} // closed to end the background loops
	loop    sync.WaitGroup

	// imports counts the calls of Import. The count gives each call a unique name for its temporary directory.
	imports atomic.Uint64
	// runsCompacted counts the compactions that were made to remove a long stretch (run) of tombstones or dead bytes.
	runsCompacted  atomic.Uint64
	compactionNeed atomic.Uint64 // disk space that the largest pending compactions need together

	held   atomic.Int64          // views, iterators and batches not yet released
	broken atomic.Pointer[error] // the fault that ended writing, if there was one

	snapshots openSnapshots
	// learning throttles the search for empty ranges. The loop that compacts tombstones owns it.
	learning budget

	kept atomic.Int64 // iterators kept for reuse, in all families
	// keptOver counts the bytes written while idle iterators are kept for reuse. Such iterators hold old memtables in
	// memory, so boundKept destroys them when this count gets too high.
	keptOver atomic.Int64
	// dataIterators counts the scans of user keys, so that checkCache can measure the block cache at intervals.
	dataIterators atomic.Uint64
	cacheFull     atomic.Bool

	// unchecked counts the bytes written since boundMemtables last checked the total size of the memtables.
	unchecked atomic.Int64
	// switching lets only one goroutine at a time choose memtables and start their flushes (startFlushes).
	switching sync.Mutex
	delayed   atomic.Bool // delayed is true if the last call of Stalled found that RocksDB was throttling writes.
}

var _ engine.Engine = (*Engine)(nil)

// Spaces lists the spaces in ascending order.
func (e *Engine) Spaces() []engine.Space {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil
	}
	return slices.Sorted(maps.Keys(e.spaces))
}

// View returns a handle for reading a space. The caller must release it.
func (e *Engine) View(s engine.Space) (engine.View, error) {
	f, err := e.pin(s)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// pin returns the column family of a space, with a reference that the caller must release.
func (e *Engine) pin(s engine.Space) (*family, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil, engine.ErrClosed
	}
	f := e.spaces[s]
	if f == nil {
		return nil, fmt.Errorf("%w: %d", engine.ErrNoSpace, s)
	}
	f.Retain()
	return f, nil
}

// NewBatch returns an empty batch.
func (e *Engine) NewBatch() engine.Batch { return newBatch(e) }

// Commit applies a batch to all its spaces at once.
func (e *Engine) Commit(b engine.Batch, sync bool) error {
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return err
	}
	writes := b.(*batch)
	if err := writes.check(); err != nil {
		return err
	}
	switch {
	case writes.Len() > 0:
		e.boundMemtables(writes)
		e.hot.beginWrite(writes.counted)
		defer e.hot.endWrite(writes.counted)
		writes.beginCommit()
		defer writes.endCommit()
		writes.cutOutOfEmptyRanges()
		if err := e.write(writes.image, sync); err != nil {
			return err
		}
		writes.committed()
	case sync:
		return e.flush() // sync explicitly, because an empty batch is not written to the log
	}
	return nil
}

func (e *Engine) write(image *grocksdb.WriteBatch, sync bool) error {
	o := e.options.write
	if sync {
		o = e.options.sync
	}
	// A throttled write sleeps in RocksDB for 1 ms at a time. The flag --timer-slack lets the kernel end each sleep
	// late, which would slow the write further. So reduce the timer slack while writes are throttled.
	if e.delayed.Load() {
		defer sched.SetTimerSlack(50 * time.Microsecond)()
	}
	if err := e.db.Write(o, image); err != nil {
		return e.fail("commit", err)
	}
	return nil
}

// Sync makes durable every batch committed before the call.
func (e *Engine) Sync() error {
	e.gate.RLock()
	defer e.gate.RUnlock()
	if err := e.writable(); err != nil {
		return err
	}
	covered := e.db.GetLatestSequenceNumber()
	if err := e.flush(); err != nil {
		return err
	}
	if err := e.mark.note(covered); err != nil {
		return e.fail("write the sync mark", err)
	}
	return nil
}

func (e *Engine) flush() error {
	if err := e.db.FlushWAL(true); err != nil {
		return e.fail("sync", err)
	}
	return nil
}

// Close closes the database. Unsynced writes stay in the operating system's page cache.
func (e *Engine) Close() error {
	e.shortenReplay()
	if err := e.close(); err != nil {
		return err
	}
	close(e.closing)
	e.loop.Wait()
	e.recordManifest()
	return nil
}

func (e *Engine) close() error {
	resume := e.pauseUpkeep()
	defer resume()
	e.recycleMu.Lock()
	defer e.recycleMu.Unlock()
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	e.gate.Lock()
	defer e.gate.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return engine.ErrClosed
	}
	if n := e.held.Load(); n > 0 {
		return fmt.Errorf("rocks: cannot close %s, %d views, iterators or batches are still held", e.config.Dir, n)
	}
	e.closed = true
	for _, f := range e.spaces {
		f.unref()
	}
	for _, f := range slices.Concat(e.spares, e.pendingDrop) {
		f.unref()
	}
	e.own.unref()
	e.db.Close()
	if e.mark != nil {
		e.mark.close()
	}
	e.options.destroy()
	e.hot.close()
	return nil
}

// writable returns an error if the engine accepts no more writes. The caller holds e.gate.
func (e *Engine) writable() error {
	if e.closed {
		return engine.ErrClosed
	}
	if fault := e.broken.Load(); fault != nil {
		return fmt.Errorf("rocks: not written to after a fault: %w", *fault)
	}
	return nil
}

// fail records and returns the fault of a failed write. The engine accepts no more writes afterwards.
//
// It also stops all flushes, because RocksDB recovers from a full disk by flushing one column family after another.
// A commit whose sync has failed is in the write-ahead log and in no memtable. If the process ended between two of
// those flushes, the next start would replay that commit only into the families that were not flushed.
func (e *Engine) fail(doing string, cause error) error {
	e.db.CancelAllBackgroundWork(false)
	err := e.writeFault(doing, cause)
	e.broken.CompareAndSwap(nil, &err)
	return err
}
