package rocks

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/linxGnu/grocksdb"
)

// tombstones remembers where user keys of a column family were deleted. A background loop uses this
// to find long stretches of tombstones and compact them.
type tombstones struct {
	deleting atomic.Bool // keys were deleted since compactTombstones last ran

	mu sync.Mutex
	// suspects await a compaction. recent has the same keys, until the next round looks for [emptyRanges] around them.
	suspects, recent keyReservoir

	// wasDeleting lets the loop that compacts tombstones notice the end of a mass deletion. The loop sets it while
	// keys are being deleted. When the deletions stop, the loop clears it, and compacts the recently compacted ranges
	// once more to remove their last tombstones. Only that loop uses this field and the next ones.
	wasDeleting bool
	// unfinished holds one key from each range whose tombstones were recently compacted. Clients may still be
	// deleting keys there. Once they stop, each range is compacted one more time.
	unfinished [][]byte
	// waiting holds suspects until the snapshots before the number waitsFor are released.
	waiting  [][]byte
	waitsFor uint64
}

// keyReservoir is a uniform sample of up to maxSuspects keys.
type keyReservoir struct {
	keys    [][]byte
	offered int
}

func (r *keyReservoir) add(key []byte) {
	r.offered++
	if len(r.keys) < maxSuspects {
		r.keys = append(r.keys, key)
	} else if at := rand.IntN(r.offered); at < maxSuspects {
		r.keys[at] = key
	}
}

func (r *keyReservoir) take() [][]byte {
	keys := r.keys
	*r = keyReservoir{}
	return keys
}

// suspect offers a deleted key to both samples. The key is not copied, so the caller must not change it.
func (t *tombstones) suspect(key []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.suspects.add(key)
	t.recent.add(key)
}

// takeSuspects returns deleted keys that no snapshot sees any more.
func (t *tombstones) takeSuspects(open *openSnapshots) (keys [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting == nil {
		t.waiting, t.waitsFor = t.suspects.take(), open.nextNumber()
	}
	if open.releasedBefore(t.waitsFor) {
		keys, t.waiting = t.waiting, nil
	}
	return keys
}

func (e *Engine) compactTombstones(b *budget) {
	e.eachSpace(func(f *family) {
		f.bypassHeldTombstones()
		f.compactData(b)
	})
}

// bypassHeldTombstones lets reads jump over the recent tombstones, if a snapshot may keep them from being compacted.
func (f *family) bypassHeldTombstones() {
	t := &f.tombstones
	t.mu.Lock()
	keys := t.recent.take()
	t.mu.Unlock()
	if len(keys) == 0 || !f.engine.snapshots.any() {
		return
	}
	keys = f.learnEmptyRanges(keys, &f.engine.learning)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range keys {
		t.recent.add(key)
	}
}

func (f *family) compactData(b *budget) {
	t := &f.tombstones
	if t.deleting.Swap(false) {
		t.wasDeleting = true
		f.compactRuns(t, t.takeSuspects(&f.engine.snapshots), longRun, b, busyBurst)
		return
	}
	if t.wasDeleting && b.allows(quietBurst) {
		keys := t.unfinished
		t.wasDeleting, t.unfinished = false, nil
		f.compactRuns(t, keys, 1, b, quietBurst)
	}
	f.compactRuns(t, t.takeSuspects(&f.engine.snapshots), longRun, b, quietBurst)
}

// compactRuns takes a sample of deleted keys, and compacts the stretch of tombstones (the run) around each one. It
// skips a run with fewer than "atLeast" tombstones. If time or disk space runs out, it saves the remaining keys in t
// for a later attempt.
func (f *family) compactRuns(t *tombstones, keys [][]byte, atLeast uint64, b *budget, burst time.Duration) {
	if len(keys) == 0 {
		return
	}
	fits := f.hasRoomToCompact()
	slices.SortFunc(keys, bytes.Compare)
	var seenUpTo []byte
	for _, key := range keys {
		if bytes.Compare(key, seenUpTo) < 0 {
			continue
		}
		if !fits || !b.allows(burst) {
			t.suspect(key)
			continue
		}
		began := time.Now()
		run, n := f.runAround(key, f.engine.config.dataRange())
		if n >= atLeast && f.mayCompact() {
			f.compactRun(t, key, run, n)
		}
		seenUpTo = run.Limit
		b.spend(began)
	}
}

// runAround returns the stretch of tombstones (the run) that surrounds a key, and the number of those tombstones.
// After a read error it returns zero values.
//
// The run starts at the last live key before the given key. To find the end, runAround reads forward in groups of
// windowKeys live keys. The run ends with the first group that has fewer than longRun tombstones among its keys.
func (f *family) runAround(key []byte, within grocksdb.Range) (run grocksdb.Range, n uint64) {
	s := newCountingIterator(f, within)
	defer s.Close()
	run = within
	if s.SeekLT(key) {
		run.Start = bytes.Clone(s.Key())
	} else if s.Err() != nil {
		return grocksdb.Range{}, 0
	}
	s.SeekGE(key)
	for found := uint64(longRun); found >= longRun; n += found {
		found = s.window(func([]byte) {})
	}
	if s.Valid() {
		run.Limit = bytes.Clone(s.Key())
	} else if s.Err() != nil {
		return grocksdb.Range{}, 0
	}
	return run, n
}

func (f *family) compactRun(t *tombstones, key []byte, run grocksdb.Range, n uint64) {
	if !f.compactWithinRoom(run, grocksdb.KForceOptimized) {
		t.suspect(key)
		return
	}
	f.engine.runsCompacted.Add(1)
	if !f.engine.snapshots.any() {
		f.empty.forget(run.Start, run.Limit)
	}
	// Ask RocksDB to compact the range one level deeper, and schedule another check of the range. The compaction
	// above may have left tombstones. RocksDB keeps a tombstone if it falls within the key range of a deeper file,
	// even if that file lacks the key.
	f.suggestCompaction(run)
	t.suspect(key)
	if n >= longRun {
		t.unfinished = append(t.unfinished[max(0, len(t.unfinished)+1-maxSuspects):], key)
	}
}
