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

// tombstones tracks the deleted keys in one key range of a column family.
type tombstones struct {
	within   grocksdb.Range
	deleting atomic.Bool // keys were deleted since compactTombstones last ran

	mu       sync.Mutex
	suspects [][]byte // a uniform sample of the keys that may lie in a run of tombstones
	offered  int

	// The loop that calls compactTombstones owns the remaining fields. If deletions continue during a compaction,
	// they leave further tombstones. The loop compacts those when the deletions end, however few they are.
	wasDeleting bool
	unfinished  [][]byte // one key from each run of tombstones that was compacted while deletions went on
}

// suspect records a key that may lie in a run of tombstones. It keeps the key's slice, which the caller must not
// change.
func (t *tombstones) suspect(key []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.offered++
	if len(t.suspects) < maxSuspects {
		t.suspects = append(t.suspects, key)
	} else if at := rand.IntN(t.offered); at < maxSuspects {
		t.suspects[at] = key
	}
}

func (t *tombstones) takeSuspects() [][]byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	keys := t.suspects
	t.suspects, t.offered = nil, 0
	return keys
}

// compactTombstones is one iteration of the background loop that compacts long runs of tombstones.
func (e *Engine) compactTombstones(b *budget) {
	if e.snapshots.Load() > 0 {
		return // A compaction cannot drop tombstones that are newer than a snapshot, in any family. Try again later.
	}
	e.eachSpace(func(f *family) {
		f.compactData(b)
		if t := &f.nodeTombstones; !t.deleting.Swap(false) {
			f.compactRuns(t, t.takeSuspects(), longRun, b, quietBurst)
		}
	})
}

func (f *family) compactData(b *budget) {
	t := &f.tombstones
	if t.deleting.Swap(false) {
		t.wasDeleting = true
		f.compactRuns(t, t.takeSuspects(), longRun, b, busyBurst)
		return
	}
	if t.wasDeleting && b.allows(quietBurst) {
		keys := t.unfinished
		t.wasDeleting, t.unfinished = false, nil
		f.compactRuns(t, keys, 1, b, quietBurst)
	}
	f.compactRuns(t, t.takeSuspects(), longRun, b, quietBurst)
}

// compactRuns compacts the run of tombstones around each of the keys. Runs shorter than the argument atLeast are
// skipped. If the time budget or the disk space runs out, the remaining keys are kept for a later attempt.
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
		run, n := f.runAround(key, t.within)
		if n >= atLeast && f.mayCompact() {
			f.compactRun(t, key, run, n)
		}
		seenUpTo = run.Limit
		b.spend(began)
	}
}

// runAround returns the range of the run of tombstones around a key, and their number. The range starts at the
// preceding live key, and ends with the first group of windowKeys live keys that has no long run of tombstones. The
// number is zero if the range is unreadable.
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
	// The compaction ends at the deepest level that has a key of the range. If a file in a deeper level merely spans
	// the range, the tombstones survive. So have RocksDB move the tombstones one level down, and check the key again
	// later.
	f.suggestCompaction(run)
	t.suspect(key)
	if n >= longRun {
		t.unfinished = append(t.unfinished[max(0, len(t.unfinished)+1-maxSuspects):], key)
	}
}
