package rocks

import (
	"cmp"
	"sync"
)

// scratches matter to calls with few keys, such as those of a read over many shards.
var scratches = sync.Pool{New: func() any { return new([2 * usualBytes]byte) }}

// GetMany reads hot keys from memory and the others from RocksDB, one by one.
// MultiGetCF of grocksdb costs about the same, and if one key fails it drops the values
// of all others without freeing them.
func (f *family) GetMany(keys [][]byte, found func(i int, value []byte, ok bool)) error {
	scratch := scratches.Get().(*[2 * usualBytes]byte)
	defer scratches.Put(scratch)
	r := reading{family: f, name: scratch[:0:usualBytes], value: scratch[usualBytes:]}
	var first error
	for i, key := range keys {
		if err := r.get(i, key, found); err != nil {
			first = cmp.Or(first, err)
		}
	}
	return first
}

// reading holds the buffers that the keys of one GetMany share.
type reading struct {
	family      *family
	name, value []byte
}

func (r *reading) get(i int, key []byte, found func(i int, value []byte, ok bool)) error {
	e, space := r.family.engine, r.family.space
	r.name = appendName(r.name[:0], space, key)
	cached, ok, count := e.hot.lookup(r.value[:0], r.name, e.hot.counter(space, key))
	if r.value = cached; ok {
		found(i, cached[countBytes:], true)
		return nil
	}
	pinned, err := e.db.GetPinnedCF(e.options.read, r.family.handle, key)
	if err != nil {
		return r.family.readFault("get", err)
	}
	if !pinned.Exists() {
		found(i, nil, false)
		return nil
	}
	defer pinned.Destroy()
	value := pinned.Data()
	if len(value) < largeBytes {
		r.value = appendCounted(r.value[:0], count, value)
		e.hot.insert(r.name, r.value, count)
	}
	found(i, value, true)
	return nil
}
