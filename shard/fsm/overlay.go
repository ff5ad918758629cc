package fsm

import (
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// overlay holds the writes of the current batch. Most batches are never read, so the index is built on the first
// lookup.
//
// If a read-modify-write overwrites a large value or a collection's head from the same batch, the earlier write is
// dropped. Many small changes to one such key thus cost one engine write.
type overlay struct {
	written []write
	mark    int            // the position in the field written at which the current command's writes begin
	index   map[string]int // for each key, its last position in the field written
	indexed int            // the number of writes that the index covers so far
	bytes   int            // the total size of the values
}

// write is one change to one key. Each consumes a version.
type write struct {
	key     []byte // points into the log entry
	record  keys.Record
	deleted bool
	cause   cause
	// droppedBytes is the length that the value had before a later write replaced it.
	droppedBytes uint32
	// former is the expiry of the overwritten record, 0 if none.
	former uint64
	// before is the 1-based position in overlay.written of the previous write to the same key, or 0 if none is known.
	before   int
	replaced bool
}

// cause describes the command that made a write, for the change history.
type cause struct {
	kind        command.Kind
	expiryGiven bool
	op          collection.Code
	edit        *headEdit
}

// headEdit says which elements of a large collection a write has changed. The edit is relative to the version
// headEdit.from.
type headEdit struct {
	from uint64
	runs []byte
}

// add appends a write.
func (o *overlay) add(w write) {
	if o.indexed == len(o.written) { // the command has read from the overlay
		if at, ok := o.index[string(w.key)]; ok {
			w.before = at + 1
		}
	}
	o.written = append(o.written, w)
	o.bytes += len(w.record.Value)
	if w.before > o.mark {
		// Both writes belong to the current command, so they are accepted or rolled back together.
		o.replace(len(o.written) - 1)
	}
}

// accept ends a command that was not rolled back.
func (o *overlay) accept() {
	for at := o.mark; at < len(o.written); at++ {
		if o.written[at].before > 0 {
			o.replace(at)
		}
	}
	o.mark = len(o.written)
}

// replace drops the earlier value that the write at the given position overwrites, if that value is large or is a
// collection's head.
func (o *overlay) replace(at int) {
	w := &o.written[at]
	former := &o.written[w.before-1]
	if !former.replaced && !former.record.IsHead() && len(former.record.Value) < largeValueBytes {
		return
	}
	w.former = former.former
	o.bytes -= len(former.record.Value)
	former.droppedBytes += uint32(len(former.record.Value))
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

// rollback discards the writes from a position on.
func (o *overlay) rollback(to int) {
	for i := range o.written[to:] {
		o.bytes -= len(o.written[to+i].record.Value)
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
