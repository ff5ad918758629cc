package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"strconv"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// cursor reads a sequence of records with one record of lookahead.
type cursor struct {
	// record is the current record. It is nil at the end, and after an error.
	record *kvpb.Record
	err    error
	next   func() (*kvpb.Record, error, bool)
	stop   func()
}

func newCursor(records iter.Seq2[*kvpb.Record, error]) *cursor {
	c := &cursor{}
	c.next, c.stop = iter.Pull2(records)
	c.pop()
	return c
}

// pop returns the current record, and advances to the next.
func (c *cursor) pop() *kvpb.Record {
	r := c.record
	c.record, c.err, _ = c.next()
	return r
}

func (c *cursor) isAt(key []byte) bool { return c.record != nil && bytes.Equal(c.record.Key, key) }

// mergeChanges applies changes to the records of a full backup, and emits the result. Both inputs must ascend by key,
// and the changes of one key must be ordered from oldest to newest.
func mergeChanges(baseRecords, changeRecords iter.Seq2[*kvpb.Record, error], emit func(*kvpb.Record) error) error {
	base, changes := newCursor(baseRecords), newCursor(changeRecords)
	defer base.stop()
	defer changes.stop()
	var elements elementSpool
	defer elements.close()
	for base.err == nil && changes.err == nil && (base.record != nil || changes.record != nil) {
		var err error
		if changes.record == nil || (base.record != nil && bytes.Compare(base.record.Key, changes.record.Key) < 0) {
			err = emit(base.pop())
		} else {
			err = mergeKey(base, changes, &elements, emit)
		}
		if err != nil {
			return cmp.Or(base.err, changes.err, err)
		}
	}
	return cmp.Or(base.err, changes.err)
}

// mergeKey computes the final value of one key, and emits its records. The first cursor reads the full backup, and
// the second reads the changes from the incremental backups. The key is the one at which the second cursor stands.
// mergeKey advances both cursors past this key.
func mergeKey(base, changes *cursor, elements *elementSpool, emit func(*kvpb.Record) error) error {
	key := changes.record.Key
	state := keyState{elements: elements}
	if base.isAt(key) {
		state.version = base.record.Version
	}
	// An edit applies to one particular version of the key. A version mismatch normally means that the backup is
	// corrupt.
	//
	// But the input may omit changes that a later record overwrites, which also causes a mismatch. So report a
	// mismatch only if no later record replaces the whole key.
	var mismatch error
	for changes.isAt(key) {
		r := changes.pop()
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
		return base.pop(), nil
	}, emit)
	for base.isAt(key) {
		base.pop()
	}
	return err
}

// shiftExpiries postpones a record's expiry by byMs milliseconds. For a hash, it also postpones the expiries of the
// fields. The record must already have been validated.
func shiftExpiries(r *kvpb.Record, byMs uint64) {
	if r.ExpiryMs != 0 {
		r.ExpiryMs += byMs
	}
	if byMs == 0 || r.Type != kvpb.ValueType_VALUE_TYPE_HASH {
		return
	}
	p, _ := collection.ParsePiece(r.Value)
	for _, e := range p.Elements {
		if at := e.FieldExpiry(); at != 0 {
			e[len(e)-1] = strconv.AppendUint(nil, min(at+byMs, collection.MaxFieldExpiry), 10)
		}
	}
	r.Value = collection.AppendPiece(nil, &p)
}
