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
// once a write is visible, no reader gets the older value.
//
// To detect writes, each key is hashed to one of the counters in hot.writes. A write does not touch the entry, but
// updates the key's counter when it begins and when it ends. This is cheap, but also invalidates the other keys that
// share the counter.
type hot struct {
	values *fastcache.Cache
	seed   maphash.Seed
	writes [1 << 16]atomic.Uint64
}

// The read cache detects stale values with write counters (hot.writes). The low 20 bits of a counter hold the number
// of writes in progress. The higher bits hold the number of writes ever started. Adding "begun" increments the high
// part, and the mask "unfinished" selects the low part.
const (
	begun      = 1 << 20
	unfinished = begun - 1
)

// counted identifies one of the read cache's write counters, as an index into hot.writes.
type counted uint16

func newHot(bytes uint64) *hot {
	return &hot{values: fastcache.New(int(bytes)), seed: maphash.MakeSeed()}
}

func (h *hot) close() { h.values.Reset() }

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

// lookup searches the read cache for a key. On a hit, it appends the entry to the buffer "to".
//
// The counter h.writes[c] changes with each write of the key. An entry consists of an 8-byte copy of that counter,
// followed by the value. If the copy is out of date, the lookup is a miss.
//
// After a miss, the caller should read the value from RocksDB, and pass the returned "count" to h.insert.
func (h *hot) lookup(to, name []byte, c counted) (value []byte, ok bool, count uint64) {
	from := len(to)
	to, ok = h.values.HasGet(to, name)
	count = h.writes[c].Load()
	if ok && binary.LittleEndian.Uint64(to[from:]) == count {
		return to, true, count
	}
	return to[:from], false, count
}

// insert adds a value to the read cache. The caller must first get the key's write counter ("count") from h.lookup,
// then read the value from RocksDB, and prefix the value with the count. If the count shows a write in progress, the
// value may be stale, and insert does nothing.
func (h *hot) insert(name, value []byte, count uint64) {
	if count&unfinished == 0 {
		h.values.Set(name, value)
	}
}

// Each key has a counter that changes when the key is written. The read cache stores a copy of this counter in front
// of the key's value, to detect later writes. countBytes is the size of the copy.
const countBytes = 8

func appendCounted(to []byte, count uint64, value []byte) []byte {
	return append(binary.LittleEndian.AppendUint64(to, count), value...)
}

// appendName appends to b the name under which the read cache stores a key: the number of the space, followed by the
// key.
func appendName(b []byte, s engine.Space, key []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(b, uint32(s)), key...)
}
