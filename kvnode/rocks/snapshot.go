package rocks

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// fixedView reads one column family as it was at one moment, using a RocksDB snapshot. Unlike an iterator, it lets
// RocksDB free old memtables and files. But while it exists, flushes and compactions in all families must preserve
// the values of that moment.
//
// It holds a reference to its family, so the data stays readable even if the space is dropped.
type fixedView struct {
	family     *family
	number     uint64
	at         *grocksdb.Snapshot
	read       *grocksdb.ReadOptions
	holders    atomic.Int64
	fillsCache bool
	// emptyRanges have no live key in the snapshot. It may be nil.
	emptyRanges *rangeSet
}

// FixedView returns a consistent view of the present content of a space.
func (e *Engine) FixedView(space engine.Space) (engine.FixedView, error) {
	f, err := e.pin(space)
	if err != nil {
		return nil, err
	}
	defer f.Release()
	for {
		uses := f.veil.uses.Load()
		if before := f.veil.retain(); before != nil {
			return before, nil
		}
		f.Retain()
		s := newFixedView(f)
		if f.veil.uses.Load() == uses {
			return s, nil
		}
		s.Release()
	}
}

// newFixedView takes over the caller's reference to the family.
func newFixedView(f *family) *fixedView {
	s := &fixedView{family: f, read: grocksdb.NewDefaultReadOptions()}
	f.engine.snapshots.add(s)
	s.emptyRanges = f.empty.during(func() { s.at = f.engine.db.NewSnapshot() })
	s.read.SetSnapshot(s.at)
	s.holders.Store(1)
	return s
}

// Get fills the block cache, or it would read a filter and an index from the disk for each key.
func (s *fixedView) Get(key []byte) ([]byte, bool, error) { return s.family.getWith(s.read, key) }

// Iterate returns an iterator over a key range of the snapshot. By default it does not fill the block cache, because
// backups read each block only once.
func (s *fixedView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	return s.iterate(lower, upper), nil
}

func (s *fixedView) iterate(lower, upper []byte) *iterator {
	it := unopened(s.family)
	it.read.SetSnapshot(s.at)
	it.read.SetFillCache(s.fillsCache)
	it.emptyRanges = s.emptyRanges
	it.bound(lower, upper)
	return it.openInSteps()
}

// FillCache makes iterators fill the block cache, as those of a view do. Call it before sharing the snapshot.
func (s *fixedView) FillCache() { s.fillsCache = true }

func (s *fixedView) Retain() {
	invariant.True(s.holders.Add(1) > 1, "rocks: snapshot of space %d retained after its last release", s.family.space)
}

func (s *fixedView) Release() {
	left := s.holders.Add(-1)
	invariant.True(left >= 0, "rocks: snapshot of space %d released more often than held", s.family.space)
	if left > 0 {
		return
	}
	e := s.family.engine
	s.read.Destroy()
	e.db.ReleaseSnapshot(s.at)
	e.snapshots.remove(s)
	s.family.Release()
}

// openSnapshots numbers the snapshots in the order of their creation. A compaction of dead data waits only for those
// that are older than its death, so snapshots that keep overlapping do not stop it for good.
type openSnapshots struct {
	mu   sync.Mutex
	next uint64
	open []*fixedView // by ascending number
}

func (o *openSnapshots) add(s *fixedView) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s.number = o.next
	o.next++
	o.open = append(o.open, s)
}

func (o *openSnapshots) remove(s *fixedView) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open = slices.DeleteFunc(o.open, func(other *fixedView) bool { return other == s })
}

// retainOldest returns the oldest snapshot that has a holder, or nil. The caller must release it.
func (o *openSnapshots) retainOldest() *fixedView {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.open {
		for n := s.holders.Load(); n > 0; n = s.holders.Load() {
			if s.holders.CompareAndSwap(n, n+1) {
				return s
			}
		}
	}
	return nil
}

func (o *openSnapshots) any() bool { return !o.releasedBefore(math.MaxUint64) }

func (o *openSnapshots) nextNumber() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.next
}

// releasedBefore reports whether all snapshots with lower numbers are released.
func (o *openSnapshots) releasedBefore(number uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.open) == 0 || o.open[0].number >= number
}
