package rocks

import (
	"bytes"
	"fmt"
	"math/rand/v2"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/shard/engine"
)

// batch is a RocksDB write batch. It holds a reference to each column family that it writes to, until the next Reset.
type batch struct {
	engine   *Engine
	image    *grocksdb.WriteBatch
	families map[engine.Space]*family
	// The read cache has an array of write counters (hot.writes), and each key maps to one of them. counted holds the
	// array index for each key that this batch writes. The commit changes those counters, which invalidates the keys'
	// cached values.
	counted []counted
	last    *family // last is the column family of the latest write. Consecutive writes usually go to the same family.
	err     error   // set by a write to an unknown space
	writes  int
	bytes   int
	journal journalWriter

	changes []keyChange // the puts and deletions, for estimating the number of keys and the size
	sampled []byte      // holds the keys of the changes
	// suspects is a sample of the keys that this batch deletes. A background loop later checks whether each key is
	// surrounded by enough tombstones to be worth a compaction.
	suspects []deletedKey
	// puts lists the user keys that the batch puts, whose bytes are in putKeys.
	puts    []putKey
	putKeys []byte
}

type putKey struct {
	family *family
	end    int // the key ends here in batch.putKeys, and begins where the previous one ends
}

type deletedKey struct {
	among *tombstones
	key   []byte
}

func newBatch(e *Engine) *batch {
	e.held.Add(1)
	return &batch{engine: e, image: grocksdb.NewWriteBatch(), families: map[engine.Space]*family{}}
}

func (b *batch) Put(s engine.Space, key, value []byte) {
	b.writes++
	b.bytes += len(key) + len(value)
	if f := b.family(s); f != nil {
		b.image.PutCF(f.handle, key, value)
		b.note(f, key, recordBytes(key, value))
	}
}

func (b *batch) Delete(s engine.Space, key []byte) {
	b.writes++
	b.bytes += len(key)
	if f := b.family(s); f != nil {
		b.image.DeleteCF(f.handle, key)
		b.note(f, key, 0)
		f.deletions.Add(1)
	}
}

// note remembers a written key and the size of its record for the commit. A deletion has the size zero.
func (b *batch) note(f *family, key []byte, size uint64) {
	b.counted = append(b.counted, b.engine.hot.counter(f.space, key))
	if f.space == engine.Local {
		return
	}
	c := keyChange{f.keys.sizes.draw(key, keyHash(key), size), f, b.engine.config.isData(key), size == 0}
	b.sampled = append(b.sampled, c.key...)
	c.key = b.sampled[len(b.sampled)-len(c.key):]
	b.changes = append(b.changes, c)
	if c.isData && !c.deleted {
		b.putKeys = append(b.putKeys, key...)
		b.puts = append(b.puts, putKey{f, len(b.putKeys)})
	}
	if c.isData && c.deleted && rand.IntN(suspectEvery) == 0 {
		b.suspects = append(b.suspects, deletedKey{&f.tombstones, bytes.Clone(key)})
	}
}

// cutOutOfEmptyRanges runs between the beginning of the commit and its write (see [emptyRanges]).
func (b *batch) cutOutOfEmptyRanges() {
	start := 0
	for _, p := range b.puts {
		p.family.empty.cutOut(b.putKeys[start:p.end])
		start = p.end
	}
}

// committed runs after the batch has been committed. It updates the estimates of each column family that
// was written to. It also passes a sample of the deleted keys to the loop that compacts tombstones.
func (b *batch) committed() {
	for _, f := range b.families {
		f.reclaimed.Store(false)
	}
	for rest := b.changes; len(rest) > 0; {
		f, n := rest[0].family, 1
		for n < len(rest) && rest[n].family == f {
			n++
		}
		if f.keys.apply(rest[:n]) {
			f.tombstones.deleting.Store(true)
		}
		rest = rest[n:]
	}
	for _, s := range b.suspects {
		s.among.deleting.Store(true)
		s.among.suspect(s.key)
	}
}

// family returns the column family that stores a space. The batch keeps a reference to that family. If the space does
// not exist, the result is nil, and committing the batch will fail.
func (b *batch) family(s engine.Space) *family {
	if b.last != nil && b.last.space == s {
		return b.last
	}
	f := b.families[s]
	if f == nil {
		var err error
		if f, err = b.engine.pin(s); err != nil {
			b.err = err
			return nil
		}
		b.families[s] = f
	}
	b.last = f
	return f
}

// check returns an error if the batch writes to a space that does not exist or has been dropped.
func (b *batch) check() error {
	if b.err != nil {
		return b.err
	}
	for s, f := range b.families {
		if f.dropped.Load() {
			return fmt.Errorf("%w: %d was dropped", engine.ErrNoSpace, s)
		}
	}
	return nil
}

func (b *batch) Len() int  { return b.writes }
func (b *batch) Size() int { return b.bytes }

func (b *batch) Reset() {
	if max(b.bytes, b.journal.end) > maxReusedBytes {
		b.image.Destroy()
		b.image = grocksdb.NewWriteBatch()
	} else {
		b.image.Clear()
	}
	for _, f := range b.families {
		f.Release()
	}
	clear(b.families)
	b.counted, b.changes, b.sampled, b.suspects = b.counted[:0], b.changes[:0], b.sampled[:0], nil
	b.puts, b.putKeys = b.puts[:0], b.putKeys[:0]
	b.last, b.err = nil, nil
	b.writes, b.bytes, b.journal.end = 0, 0, 0
}

func (b *batch) Release() {
	if b.image == nil {
		return
	}
	b.Reset()
	b.image.Destroy()
	b.image = nil
	b.engine.held.Add(-1)
}
