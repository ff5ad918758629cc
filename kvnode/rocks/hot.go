package rocks

import (
	"encoding/binary"
	"hash/maphash"
	"sync/atomic"

	"github.com/VictoriaMetrics/fastcache"

	"github.com/miruvor/miruvor/shard/engine"
)

// hot is a read cache in front of RocksDB: one hash lookup replaces a search through memtables, filters and blocks.
// Only reads add entries.
//
// An entry is valid if no write of its key was in progress when the value was read, and no write has begun since. So
// once a write is visible, no reader gets the older value. Keys share write counters by hash. A write therefore costs
// only two additions, but also invalidates some unrelated entries.
type hot struct {
	// values holds the entries. Each is the key's write counter at the time of the read, followed by the value.
	values *fastcache.Cache
	seed   maphash.Seed
	writes [1 << 16]atomic.Uint64
}

// The low bits of a write counter count the writes in progress. The high bits count all writes that have begun.
const (
	begun      = 1 << 20
	unfinished = begun - 1
)

// counted is the index of a key's write counter.
type counted uint16

func newHot(bytes uint64) *hot {
	return &hot{values: fastcache.New(int(bytes)), seed: maphash.MakeSeed()}
}

// close gives the memory back.
func (h *hot) close() { h.values.Reset() }

// bytes returns the size of the cache.
func (h *hot) bytes() uint64 {
	var s fastcache.Stats
	h.values.UpdateStats(&s)
	return s.BytesSize
}

func (h *hot) counter(s engine.Space, key []byte) counted {
	return counted(maphash.Bytes(h.seed, key) + uint64(s)*0x9E37)
}

// beginWrite invalidates the cached values of the keys. Call it before a write to RocksDB, and call endWrite
// afterwards, even if the write fails.
func (h *hot) beginWrite(keys []counted) {
	for _, c := range keys {
		h.writes[c].Add(begun + 1)
	}
}

func (h *hot) endWrite(keys []counted) {
	for _, c := range keys {
		h.writes[c].Add(^uint64(0))
	}
}

// lookup appends a key's cached entry to a buffer. The entry is the value, prefixed with a write counter. After a
// miss, the caller should read the value from RocksDB and call insert with the returned count.
func (h *hot) lookup(to, name []byte, c counted) (value []byte, ok bool, count uint64) {
	from := len(to)
	to, ok = h.values.HasGet(to, name)
	count = h.writes[c].Load()
	if ok && binary.LittleEndian.Uint64(to[from:]) == count {
		return to, true, count
	}
	return to[:from], false, count
}

// insert caches a value, which is already prefixed with its write counter. The argument count must come from a call
// of lookup that was made before the value was read.
func (h *hot) insert(name, value []byte, count uint64) {
	if count&unfinished == 0 {
		h.values.Set(name, value)
	}
}

// countBytes is the size of the write counter that precedes each cached value.
const countBytes = 8

func appendCounted(to []byte, count uint64, value []byte) []byte {
	return append(binary.LittleEndian.AppendUint64(to, count), value...)
}

// appendName appends the cache key.
func appendName(b []byte, s engine.Space, key []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(b, uint32(s)), key...)
}
