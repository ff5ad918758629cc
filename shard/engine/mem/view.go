package mem

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// view implements engine.View.
type view struct {
	engine  *Engine
	space   *space
	holders atomic.Int64
}

func newView(e *Engine, sp *space) *view {
	v := &view{engine: e, space: sp}
	v.holders.Store(1)
	e.held.Add(1)
	return v
}

func (v *view) Space() engine.Space { return v.space.serial }

func (v *view) Get(key []byte) ([]byte, bool, error) {
	v.engine.mu.RLock()
	defer v.engine.mu.RUnlock()
	if err := v.usable(); err != nil {
		return nil, false, err
	}
	value, ok := v.engine.visible(v.space).Lookup(string(key))
	if !ok {
		return nil, false, nil
	}
	return []byte(value), true, nil
}

func (v *view) GetMany(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	values, err := v.lookUp(keys)
	if err != nil {
		return err
	}
	// The lock is not held here, so the callback may call the engine.
	var lent []byte
	for i, a := range values {
		if !a.ok {
			found(i, nil, false)
			continue
		}
		lent = append(lent[:0], a.value...)
		found(i, lent, true)
		scribble(lent)
	}
	return nil
}

// GetCached is the same as GetMany, because all keys of this engine are in memory.
func (v *view) GetCached(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	return v.GetMany(keys, found)
}

type result struct {
	value string
	ok    bool
}

func (v *view) lookUp(keys [][]byte) ([]result, error) {
	v.engine.mu.RLock()
	defer v.engine.mu.RUnlock()
	if err := v.usable(); err != nil {
		return nil, err
	}
	results := make([]result, len(keys))
	for i, k := range keys {
		results[i].value, results[i].ok = v.engine.visible(v.space).Lookup(string(k))
	}
	return results, nil
}

func (v *view) Iterate(lower, upper []byte) (engine.Iterator, error) {
	// Take the write lock, because copying the tree also modifies the original, to mark it as copy-on-write.
	v.engine.mu.Lock()
	defer v.engine.mu.Unlock()
	if err := v.usable(); err != nil {
		return nil, err
	}
	v.Retain()
	return newIterator(v, v.engine.visible(v.space).Clone(), lower, upper), nil
}

func (v *view) Export() (engine.Iterator, error) { return v.Iterate(nil, nil) }

// CheckFiles has no files to check.
func (v *view) CheckFiles(_, _ []byte) error { return v.usable() }

func (v *view) Retain() {
	invariant.True(v.holders.Add(1) > 1, "engine: view of space %d retained after its last release", v.space.serial)
}

func (v *view) Release() {
	left := v.holders.Add(-1)
	invariant.True(left >= 0, "engine: view of space %d released more often than held", v.space.serial)
	if left == 0 {
		v.engine.release()
	}
}

func (v *view) usable() error {
	invariant.True(v.holders.Load() > 0, "engine: view of space %d read after its last release", v.space.serial)
	if v.engine.dead.Load() {
		return engine.ErrClosed
	}
	return nil
}

// scribble overwrites a buffer that was returned to a caller and is no longer valid. This exposes callers that keep
// using the buffer.
func scribble(lent []byte) {
	for i := range lent {
		lent[i] = 0xdb
	}
}

// Size returns the exact size of the space, not an estimate.
func (v *view) Size() engine.Size {
	v.engine.mu.RLock()
	defer v.engine.mu.RUnlock()
	var s engine.Size
	for key, value := range v.space.keys.All() {
		s.Keys++
		s.Bytes += uint64(len(key) + len(value))
	}
	s.HeldBytes = s.Bytes
	return s
}
