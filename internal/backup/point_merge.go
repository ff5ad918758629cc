package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// cursor reads records with one ahead.
type cursor struct {
	record *kvpb.Record // nil at the end, and after an error
	err    error
	next   func() (*kvpb.Record, error, bool)
	stop   func()
}

func newCursor(records iter.Seq2[*kvpb.Record, error]) *cursor {
	c := &cursor{}
	c.next, c.stop = iter.Pull2(records)
	c.take()
	return c
}

// take returns the record, and advances.
func (c *cursor) take() *kvpb.Record {
	r := c.record
	c.record, c.err, _ = c.next()
	return r
}

func (c *cursor) isAt(key []byte) bool { return c.record != nil && bytes.Equal(c.record.Key, key) }

// mergeChanges emits the records of a base as the changes leave them. Both ascend by key, and the changes of
// one key are in the order of their deltas.
func mergeChanges(baseRecords, changeRecords iter.Seq2[*kvpb.Record, error], emit func(*kvpb.Record) error) error {
	base, changes := newCursor(baseRecords), newCursor(changeRecords)
	defer base.stop()
	defer changes.stop()
	var elements elementSpool
	defer elements.close()
	for base.err == nil && changes.err == nil && (base.record != nil || changes.record != nil) {
		var err error
		if changes.record == nil || base.record != nil && bytes.Compare(base.record.Key, changes.record.Key) < 0 {
			err = emit(base.take())
		} else {
			err = mergeKey(base, changes, &elements, emit)
		}
		if err != nil {
			return cmp.Or(base.err, changes.err, err)
		}
	}
	return cmp.Or(base.err, changes.err)
}

// mergeKey emits the key at which the changes stand, and moves both cursors past it.
func mergeKey(base, changes *cursor, elements *elementSpool, emit func(*kvpb.Record) error) error {
	key := changes.record.Key
	state := keyState{elements: elements}
	if base.isAt(key) {
		state.version = base.record.Version
	}
	// The sorter may have dropped the record before an edit, but only if a later record replaces both.
	var mismatch error
	for changes.isAt(key) {
		r := changes.take()
		if keysIn(r) > 0 && r.Edit == nil {
			mismatch = nil
		} else if r.Edit != nil && r.Edit.FromVersion != state.version {
			mismatch = fmt.Errorf("%w: a delta edits version %d of key %q, which has version %d", ErrDamaged, r.Edit.FromVersion, key, state.version)
		}
		if err := state.accept(r); err != nil {
			return err
		}
	}
	if err := cmp.Or(changes.err, mismatch); err != nil {
		return err
	}
	err := state.emit(func() (*kvpb.Record, error) {
		if !base.isAt(key) {
			return nil, base.err
		}
		return base.take(), nil
	}, emit)
	for base.isAt(key) {
		base.take()
	}
	return err
}
