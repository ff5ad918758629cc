// Package staging commits a large batch in small parts, and yet atomically (R102).
//
// All shards of a store share the engine's queue of writes, so they would all wait for one batch of many megabytes. A
// [Batch] instead takes these steps:
//
//  1. It hides each space that it writes to. Readers then keep seeing the space as it was.
//  2. It commits the writes in parts, between which other shards commit theirs. Each part has an undo record with the
//     former values of its keys. The first also has a mark in engine.Local, which says that the space is unfinished.
//  3. Its last part deletes the undo records and the mark. That is the moment of the commit.
//  4. It reveals the spaces.
//
// After a crash before step 3, [RollBack] restores the former values, and the replica applies the entry again.
//
// All of this is local to one store. No snapshot or copy contains an undo record, and the result is the same as that of
// one batch, so replicas need not agree on what they stage. The package must not import kvnode/store.
package staging

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// partWeight is the [engine.Weight] at which a part ends. RocksDB takes a few milliseconds for it.
var partWeight = threshold.Size{Normal: 1 << 20, Tiny: 3 << 10}

// maxUndoExcessBytes is how much larger than a write its former value may be in an undo record. Otherwise a few
// deletions could copy gigabytes.
const maxUndoExcessBytes = 4 << 10

// Host is the owner of the engine batch that a [Batch] fills.
type Host interface {
	// CommitPart commits and resets the engine batch. The host may then use that batch for other spaces, and must leave
	// it empty.
	CommitPart() error
}

// Batch is an engine.Batch that commits its writes in parts while it is being filled. It must be the only writer of its
// spaces. After the last write, the caller calls Finish, commits the engine batch, and calls Reveal.
//
// After an error the spaces stay hidden, because they may be half written. The engine must then not be used any more.
type Batch struct {
	engine.Batch // the current part

	engine engine.Engine
	host   Host
	spaces []*space
	// last has the writes that wait for the last part, and so need no undo record.
	last    []write
	journal []journalRecord
	err     error
}

// space is the state of a space that the batch writes to.
type space struct {
	before engine.View
	veil   engine.Veil
	// undo is the undo record of the current part, and records counts those of the earlier parts.
	undo    []byte
	records uint32
	// waiting has the keys in Batch.last.
	waiting map[string]bool
	// damaged is set once a former value was unreadable. All further writes then wait, and nothing more is read.
	damaged bool
}

type write struct {
	space      engine.Space
	key, value []byte
	deletes    bool
}

func (w *write) addTo(b engine.Batch) {
	if w.deletes {
		b.Delete(w.space, w.key)
	} else {
		b.Put(w.space, w.key, w.value)
	}
}

type journalRecord struct {
	key   engine.JournalKey
	parts [][]byte
}

// Begin returns a Batch that fills the host's engine batch "open".
func Begin(e engine.Engine, open engine.Batch, host Host) *Batch {
	return &Batch{Batch: open, engine: e, host: host}
}

// Put adds a write, and may commit a part. The host's other work then runs before Put returns. So the caller must not
// read a buffer afterwards that it shares with that work.
func (b *Batch) Put(s engine.Space, key, value []byte) {
	b.add(write{space: s, key: key, value: value})
}

// Delete adds a deletion, and may commit a part.
func (b *Batch) Delete(s engine.Space, key []byte) { b.add(write{space: s, key: key, deletes: true}) }

// Journal adds a record to the last part. Its bytes must stay unchanged until Finish.
func (b *Batch) Journal(key engine.JournalKey, parts [][]byte) {
	b.journal = append(b.journal, journalRecord{key, slices.Clone(parts)})
}

func (b *Batch) add(w write) {
	s := b.hidden(w.space)
	if b.err != nil {
		return
	}
	// The applied state changes only in the last part, because a store reads it before it rolls back.
	if keys.Meta.Has(w.key) || s.waiting[string(w.key)] || !s.saveFormer(&w) {
		s.waiting[string(w.key)] = true
		b.last = append(b.last, write{w.space, bytes.Clone(w.key), bytes.Clone(w.value), w.deletes})
		return
	}
	// The part ends after the write, because the host's other work may reuse the caller's buffers.
	w.addTo(b.Batch)
	if engine.Weight(b.Len(), b.Size()+len(s.undo)) >= partWeight.Get() {
		b.err = b.commitPart()
	}
}

// hidden returns the state of a space, which it hides at the first call. It may set b.err instead.
func (b *Batch) hidden(id engine.Space) *space {
	for _, s := range b.spaces {
		if s.before.Space() == id {
			return s
		}
	}
	if b.err != nil {
		return nil
	}
	s := &space{waiting: map[string]bool{}}
	if s.veil, b.err = b.engine.Hide(id); b.err != nil {
		return nil
	}
	if s.before, b.err = b.engine.View(id); b.err != nil {
		return nil
	}
	b.spaces = append(b.spaces, s)
	b.Batch.Put(engine.Local, markKey(id), nil)
	return s
}

// saveFormer adds the former value of the write's key to the undo record. It returns false if that is too large or
// unreadable. Damage needs no report here, because the write replaces the damaged value.
func (s *space) saveFormer(w *write) bool {
	if s.damaged {
		return false
	}
	value, exists, err := s.before.Get(w.key)
	s.damaged = err != nil
	if s.damaged || len(value) > len(w.value)+maxUndoExcessBytes {
		return false
	}
	s.undo = appendUndo(s.undo, write{key: w.key, value: value, deletes: !exists})
	return true
}

func (b *Batch) commitPart() error {
	for _, s := range b.spaces {
		if len(s.undo) > 0 {
			b.Batch.Put(s.before.Space(), undoKey(s.records), s.undo)
			s.undo = s.undo[:0]
			s.records++
		}
	}
	return b.host.CommitPart()
}

// Outruns reports whether the parts come faster than the engine can move them to the disk. The host should then wait
// before the next part, or the engine will delay the writes of all shards.
func (b *Batch) Outruns() bool {
	return slices.ContainsFunc(b.spaces, func(s *space) bool { return s.veil.FlushLags() })
}

// Finish turns the engine batch into the last part, or returns the first error of the earlier ones.
func (b *Batch) Finish() error {
	for _, s := range b.spaces {
		defer s.before.Release()
	}
	if b.err != nil {
		return b.err
	}
	for i := range b.last {
		b.last[i].addTo(b.Batch)
	}
	for _, s := range b.spaces {
		for number := range s.records {
			b.Batch.Delete(s.before.Space(), undoKey(number))
		}
		Forget(b.Batch, s.before.Space())
	}
	for _, r := range b.journal {
		b.Batch.Journal(r.key, r.parts)
	}
	return nil
}

// Reveal shows all writes to readers at once. The last part must have been committed.
func (b *Batch) Reveal() {
	for _, s := range b.spaces {
		s.veil.Lift()
	}
}
