package mem

import "github.com/miruvor/miruvor/shard/engine"

// batch implements engine.Batch.
type batch struct {
	engine   *Engine
	writes   []write
	journal  []journalRecord
	bytes    int
	released bool
}

type write struct {
	space      engine.Space
	deletes    bool
	key, value string
}

func (b *batch) Put(s engine.Space, key, value []byte) {
	b.writes = append(b.writes, write{space: s, key: string(key), value: string(value)})
	b.bytes += len(key) + len(value)
}

func (b *batch) Delete(s engine.Space, key []byte) {
	b.writes = append(b.writes, write{space: s, deletes: true, key: string(key)})
	b.bytes += len(key)
}

func (b *batch) Len() int  { return len(b.writes) }
func (b *batch) Size() int { return b.bytes }

func (b *batch) Reset() {
	clear(b.writes)
	b.journal = nil
	b.writes, b.bytes = b.writes[:0], 0
}

func (b *batch) Release() {
	if b.released {
		return
	}
	b.Reset()
	b.released = true
	b.engine.release()
}
