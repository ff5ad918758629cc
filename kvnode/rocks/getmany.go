package rocks

import (
	"cmp"
	"sync"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// scratches pools the buffers for reads. Allocating a buffer would be a large part of the cost of a call with few
// keys. Such calls are typical when a read is spread over many shards.
var scratches = sync.Pool{New: func() any { return new([2 * usualBytes]byte) }}

// GetMany reads each key from the read cache, or else from RocksDB, one key at a time. It avoids grocksdb's
// MultiGetCF, which costs about the same, and which leaks the values of all other keys if one key fails.
func (f *family) GetMany(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	r := reading{family: f}
	return r.getAll(keys, found)
}

// GetCached reads keys without using the disk: from the read cache, the memtables and the block cache. It does not
// return large values, which take long to copy.
func (f *family) GetCached(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	r := reading{family: f, cachedOnly: true}
	return r.getAll(keys, found)
}

// reading holds the buffers that the keys of one call share.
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
	if r.value = cached; ok {
		found(i, cached[countBytes:], true)
		return nil
	}
	pinned, err := r.pin(key)
	if err != nil {
		return err
	}
	if !pinned.Exists() {
		found(i, nil, false)
		return nil
	}
	defer pinned.Destroy()
	value := pinned.Data()
	// For a table that is not open, RocksDB reports that the key may exist, which looks like an empty value.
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
	case r.cachedOnly: // a real fault need not be reported here, because GetMany will get it too
		return nil, engine.ErrNotCached
	}
	return nil, r.family.readFault("get", err)
}
