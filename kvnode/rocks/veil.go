package rocks

import (
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard/engine"
)

// veil makes the readers of a hidden column family read a snapshot instead (see [engine.Engine.Hide]).
//
// Readers of other families must pay no lock for that. So a reader first reads as usual, and then checks whether it may
// have seen a hidden write. That suffices, because the family is hidden before the first such write is committed.
type veil struct {
	// snapshot is nil unless the family is hidden. mu keeps it from being released while a reader retains it.
	snapshot atomic.Pointer[fixedView]
	mu       sync.Mutex
	// uses counts how often the family has been hidden. It rises after the snapshot is set.
	uses atomic.Uint64
}

// hiddenFamily implements engine.Veil. The snapshot holds the reference to the family.
type hiddenFamily struct{ *family }

// Hide implements engine.Engine.
func (e *Engine) Hide(space engine.Space) (engine.Veil, error) {
	f, err := e.pin(space)
	if err != nil {
		return nil, err
	}
	f.veil.snapshot.Store(newFixedView(f))
	f.veil.uses.Add(1)
	return hiddenFamily{f}, nil
}

func (h hiddenFamily) Lift() {
	h.veil.mu.Lock()
	s := h.veil.snapshot.Swap(nil)
	h.veil.mu.Unlock()
	s.Release()
}

// FlushLags is true one step before either limit that delays all writes: RocksDB's on the unflushed memtables of one
// family, and that of boundMemtables.
func (h hiddenFamily) FlushLags() bool {
	e := h.engine
	e.gate.RLock()
	defer e.gate.RUnlock()
	return h.property("rocksdb.num-immutable-mem-table") >= laggingMemtables || e.flushesLagAbove(e.config.DBWriteBufferBytes*5/4)
}

func (v *veil) isDrawn() bool { return v.snapshot.Load() != nil }

// retain returns the snapshot of a hidden family, which the caller must release, and otherwise nil.
func (v *veil) retain() *fixedView {
	if !v.isDrawn() {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.snapshot.Load()
	if s != nil {
		s.Retain()
	}
	return s
}

// iterate returns an iterator that sees no hidden write. That is the result of "open", unless the family is hidden.
func (v *veil) iterate(lower, upper []byte, open func() engine.Iterator) (engine.Iterator, error) {
	for {
		uses := v.uses.Load()
		if s := v.retain(); s != nil {
			return &veiledIterator{s.iterate(lower, upper), s}, nil
		}
		it := open()
		if v.uses.Load() == uses {
			return it, nil
		}
		it.Close()
	}
}

// veiledIterator holds the snapshot that it reads, which may outlast the veil.
type veiledIterator struct {
	engine.Iterator

	snapshot *fixedView
}

func (it *veiledIterator) Close() {
	if it.snapshot != nil {
		it.Iterator.Close()
		it.snapshot.Release()
		it.snapshot = nil
	}
}
