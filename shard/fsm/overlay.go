package fsm

import (
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// overlay buffers the writes of the current batch, so that later commands can read them before the engine commits.
// Most batches never read their own writes, so the index by key is built only at the first lookup.
//
// Several commands in a batch may read and change the same collection or large value. Only the final value is then
// written to the engine.
type overlay struct {
	written []write
	mark    int            // the index in overlay.written of the current command's first write
	index   map[string]int // for each key, the index of its last write in overlay.written
	indexed int            // The map "index" is updated only when a lookup needs it. So far it covers written[:indexed].
	bytes   int            // the total size of the values in "written"

	commit    uint32 // the position of the current command in its log entry
	keptBytes int    // the total size of the values that the current entry keeps
}

// write is one buffered put or deletion of a key. Each write gets its own version number, except a prune.
type write struct {
	key     []byte // points into the log entry
	record  keys.Record
	deleted bool
	cause   cause
	// keepsVersion marks a prune, which clients cannot see (C36), or the extension of a lease.
	keepsVersion bool
	// A buffered value may be freed early if a later write overwrites its key. droppedBytes then holds the value's
	// length, which is still needed to report this write to watches.
	droppedBytes uint32
	// former is the expiry of the overwritten record, 0 if none.
	former uint64
	// before is the 1-based position in overlay.written of the previous write to the same key, or 0 if none is known.
	before   int
	replaced bool
	// keepsValue says that the value must survive until the entry's changes are recorded, even if it is replaced (F24).
	keepsValue bool
	commit     uint32 // the writes of an entry that have the same number are one commit (F23)
}

// cause describes the command that made a write, for the change history.
type cause struct {
	kind        command.Kind
	expiryGiven bool
	op          collection.Code
	edit        *headEdit
}

// headEdit tells an incremental backup which elements of a large collection one write has changed. "from" is the
// collection's version before the write. "runs" is an encoded list of steps, such as "keep 100 elements, insert 2".
type headEdit struct {
	from uint64
	runs []byte
}

func (o *overlay) add(w write) {
	// Link w to the previous write of the same key, so that overlay.replace can free the overwritten value. The
	// lookup needs o.index, which only reads bring up to date. If the index is out of date, leave w unlinked.
	if o.indexed == len(o.written) {
		if at, ok := o.index[string(w.key)]; ok {
			w.before = at + 1
		}
	}
	w.commit = o.commit
	if w.keepsValue {
		o.keptBytes += len(w.record.Value)
	}
	o.written = append(o.written, w)
	o.bytes += len(w.record.Value)
	if w.before > o.mark {
		// The same command wrote this key before. Drop that earlier write now, because a rollback would undo both
		// writes anyway.
		o.replace(len(o.written) - 1)
	}
}

// mayKeep reports whether w has a value that the history leaves out, and that the current entry has room to keep.
func (o *overlay) mayKeep(w *write) bool {
	size := len(w.record.Value)
	return !w.deleted && !w.record.IsHead() && size > keys.MaxStoredValue && o.keptBytes+size <= maxKeptBytes
}

// accept makes the current command's writes final, so that they can no longer be rolled back.
func (o *overlay) accept() {
	for at := o.mark; at < len(o.written); at++ {
		if o.written[at].before > 0 {
			o.replace(at)
		}
	}
	o.mark = len(o.written)
}

// replace drops the buffered write that o.written[at] has overwritten. The overwritten value is freed, and never
// reaches the engine. This is done only for large values and collections.
func (o *overlay) replace(at int) {
	w := &o.written[at]
	former := &o.written[w.before-1]
	if !former.replaced && !former.record.IsHead() && len(former.record.Value) < largeValueBytes {
		return
	}
	w.former = former.former
	if former.keepsValue {
		former.replaced = true
		return
	}
	o.bytes -= len(former.record.Value)
	former.droppedBytes += uint32(former.record.Len())
	former.replaced, former.record.Value = true, nil
}

// get returns the record that the batch has written for a key, and reports whether the batch has written the key at
// all. The record is nil if the batch has deleted the key.
func (o *overlay) get(key []byte) (r *keys.Record, decided bool) {
	if o.index == nil {
		o.index = make(map[string]int)
	}
	for ; o.indexed < len(o.written); o.indexed++ {
		o.index[string(o.written[o.indexed].key)] = o.indexed
	}
	i, decided := o.index[string(key)]
	if !decided || o.written[i].deleted {
		return nil, decided
	}
	// Return a copy, because the record may become part of an outcome, which outlives the batch.
	record := o.written[i].record
	return &record, true
}

// rollback discards the buffered writes, starting at the given index of o.written.
func (o *overlay) rollback(to int) {
	for i := range o.written[to:] {
		w := &o.written[to+i]
		o.bytes -= len(w.record.Value)
		if w.keepsValue {
			o.keptBytes -= len(w.record.Value)
		}
	}
	clear(o.written[to:])
	o.written = o.written[:to]
	if o.indexed > to {
		// The index may point at discarded writes: rebuild it on the next lookup.
		o.indexed = 0
		clear(o.index)
	}
}

func (o *overlay) clear() {
	if cap(o.written) > usualWrites {
		o.written, o.index = nil, nil
	}
	clear(o.written)
	o.written = o.written[:0]
	o.mark = 0
	o.bytes = 0
	o.indexed = 0
	clear(o.index)
}
