package staging

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// Unfinished is a space in which a crash has interrupted a commit.
type Unfinished struct {
	Space engine.Space
	// Damage says that the space stays half written, because an undo record is unreadable. It keeps its mark until [Forget].
	Damage error
}

// RollBack undoes the commits that a crash has interrupted. Call it after opening an engine, before any data is read
// or written. It may itself be interrupted.
func RollBack(e engine.Engine) (all []Unfinished, _ error) {
	marked, err := markedSpaces(e)
	if err != nil {
		return nil, fmt.Errorf("look for unfinished commits: %w", err)
	}
	for _, s := range marked {
		u := Unfinished{Space: s}
		switch err := rollBack(e, s); {
		case errors.Is(err, engine.ErrDamaged):
			u.Damage = fmt.Errorf("a commit that a crash has interrupted cannot be undone: %w", err)
		case err != nil:
			return nil, fmt.Errorf("undo the unfinished commit in space %d: %w", s, err)
		}
		all = append(all, u)
	}
	return all, nil
}

// Forget deletes the mark of an unfinished space, so that no later start rolls it back.
func Forget(b engine.Batch, s engine.Space) { b.Delete(engine.Local, markKey(s)) }

func markedSpaces(e engine.Engine) (spaces []engine.Space, _ error) {
	local, err := e.View(engine.Local)
	if err != nil {
		return nil, err
	}
	defer local.Release()
	for _, s := range e.Spaces() {
		_, marked, err := local.Get(markKey(s))
		if err != nil {
			return nil, err
		}
		if marked {
			spaces = append(spaces, s)
		}
	}
	return spaces, nil
}

// rollBack may take the records in any order, because they all hold values from before the first part.
func rollBack(e engine.Engine, s engine.Space) error {
	view, err := e.View(s)
	if err != nil {
		return err
	}
	defer view.Release()
	it, err := view.Iterate(keys.Undo.Bounds())
	if err != nil {
		return err
	}
	defer it.Close()
	b := e.NewBatch()
	defer b.Release()
	for ok := it.First(); ok; ok = it.Next() {
		if !restore(b, s, it.Value()) {
			return fmt.Errorf("%w: the undo record %x is malformed", engine.ErrDamaged, it.Key())
		}
		b.Delete(s, it.Key())
		if err := e.Commit(b, false); err != nil {
			return err
		}
		b.Reset()
	}
	if err := it.Err(); err != nil {
		return err
	}
	Forget(b, s)
	return e.Commit(b, false)
}

// markKey shares engine.Local with the keys of package localspace. The mark has no value.
func markKey(s engine.Space) []byte {
	return binary.BigEndian.AppendUint32([]byte("staged/"), uint32(s))
}

func undoKey(number uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{byte(keys.Undo)}, number)
}

// An undo record is a series of writes. Each has its kind (u8), its key and its value, both with their lengths (uvarint).
const undoPut, undoDelete = 1, 2

func appendUndo(record []byte, w write) []byte {
	kind := byte(undoPut)
	if w.deletes {
		kind = undoDelete
	}
	record = append(binary.AppendUvarint(append(record, kind), uint64(len(w.key))), w.key...)
	return append(binary.AppendUvarint(record, uint64(len(w.value))), w.value...)
}

// restore adds the writes of an undo record to the batch. It returns false if the record is malformed.
func restore(b engine.Batch, s engine.Space, record []byte) bool {
	for len(record) > 0 {
		kind := record[0]
		key, rest, hasKey := cutSized(record[1:])
		value, rest, hasValue := cutSized(rest)
		if !hasKey || !hasValue || (kind != undoPut && kind != undoDelete) {
			return false
		}
		w := write{s, key, value, kind == undoDelete}
		w.addTo(b)
		record = rest
	}
	return true
}

func cutSized(b []byte) (field, rest []byte, ok bool) {
	length, n := binary.Uvarint(b)
	if n <= 0 || length > uint64(len(b)-n) {
		return nil, nil, false
	}
	return b[n:][:length], b[n:][length:], true
}
