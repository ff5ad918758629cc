package rocks

import (
	"cmp"
	"sync"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// scratches pools the temporary buffers for reading keys. For a read of only a few keys, allocating a buffer would be
// a large part of the cost. Such reads are common, because a request's keys are spread over many shards.
var scratches = sync.Pool{New: func() any { return new([2 * usualBytes]byte) }}

// GetMany reads the keys one at a time, from the read cache or else from RocksDB. It does not use grocksdb's
// MultiGetCF, which is about as fast, and leaks memory if one of the keys fails.
func (f *family) GetMany(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	r := reading{family: f}
	return r.getAll(keys, found)
}

// GetCached reads keys from memory only: from the read cache, the memtables and the block cache. It returns
// engine.ErrNotCached if a key would need the disk. It does the same for a large value, which would take long to
// copy.
func (f *family) GetCached(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	r := reading{family: f, cachedOnly: true}
	return r.getAll(keys, found)
}

// reading is the state of one call of GetMany or GetCached. Its buffers are reused for each key.
type reading struct {
	family      *family
	cachedOnly  bool
	name, value []byte
}

func (r *reading) getAll(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	scratch := scratches.Get().(*[2 * usualBytes]byte)
	defer scratches.Put(scratch)
	r.name, r.value = scratch[:0:usualBytes], scratch[usualBytes:]
	var first error
	for i, key := range keys {
		if err := r.get(i, key, found); err != nil {
			first = cmp.Or(first, err)
		}
	}
	return first
}

func (r *reading) get(i int, key []byte, found func(i int, value []byte, ok bool)) error {
	e, space := r.family.engine, r.family.space
	r.name = appendName(r.name[:0], space, key)
	cached, ok, count := e.hot.lookup(r.value[:0], r.name, e.hot.counter(space, key))
	if r.family.veil.isDrawn() {
		return r.getHidden(i, key, found)
	}
	if r.value = cached; ok {
		found(i, cached[countBytes:], true)
		return nil
	}
	pinned, err := r.pin(key)
	if err != nil {
		return err
	}
	if pinned.Exists() {
		defer pinned.Destroy()
	}
	switch {
	case r.family.veil.isDrawn():
		return r.getHidden(i, key, found)
	case !pinned.Exists():
		found(i, nil, false)
		return nil
	}
	value := pinned.Data()
	// In a memory-only read, report an empty or large value as not cached. A large value would take long to copy. An
	// empty value cannot be trusted: RocksDB also returns an empty value if it would have to open a table file.
	if r.cachedOnly && (len(value) == 0 || len(value) >= largeBytes) {
		return engine.ErrNotCached
	}
	if len(value) < largeBytes {
		r.value = appendCounted(r.value[:0], count, value)
		e.hot.insert(r.name, r.value, count)
	}
	found(i, value, true)
	return nil
}

// getHidden bypasses the read cache, which has the newest values.
func (r *reading) getHidden(i int, key []byte, found func(i int, value []byte, ok bool)) error {
	if r.cachedOnly {
		return engine.ErrNotCached
	}
	value, ok, err := r.family.Get(key)
	if err == nil {
		found(i, value, ok)
	}
	return err
}

func (r *reading) pin(key []byte) (*grocksdb.PinnableSliceHandle, error) {
	e := r.family.engine
	options := e.options.read
	if r.cachedOnly {
		options = e.options.cached
	}
	pinned, err := e.db.GetPinnedCF(options, r.family.handle, key)
	switch {
	case err == nil:
		return pinned, nil
	// In a memory-only read, treat any error as a cache miss. No fault is hidden by this: the caller retries with
	// GetMany, which does report errors.
	case r.cachedOnly:
		return nil, engine.ErrNotCached
	}
	return nil, r.family.readFault("get", err)
}
