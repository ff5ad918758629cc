package mem

import (
	"github.com/tidwall/btree/v2"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/engine"
)

// iterator walks an immutable copy of a space's tree.
type iterator struct {
	view  *view
	keys  *btree.Map[string, string]
	lower bound
	upper bound

	progress   engine.Progress
	valid      bool
	closed     bool
	at         string
	key, value []byte // the buffers that Key and Value return; valid until the next move
}

// bound is one end of an iterator's range. The zero value leaves that end open.
type bound struct {
	key string
	set bool
}

func newBound(key []byte) bound { return bound{key: string(key), set: key != nil} }

func newIterator(v *view, keys *btree.Map[string, string], lower, upper []byte) *iterator {
	return &iterator{view: v, keys: keys, lower: newBound(lower), upper: newBound(upper)}
}

func (it *iterator) First() bool {
	if it.lower.set {
		return it.land(it.keys.Seek(it.lower.key))
	}
	return it.land(it.keys.Front())
}

func (it *iterator) Last() bool {
	if it.upper.set {
		return it.land(it.keys.SeekPrev(it.upper.key))
	}
	return it.land(it.keys.Back())
}

func (it *iterator) SeekGE(key []byte) bool {
	k := string(key)
	if it.lower.set {
		k = max(k, it.lower.key)
	}
	return it.land(it.keys.Seek(k))
}

func (it *iterator) SeekLT(key []byte) bool {
	k := string(key)
	if it.upper.set {
		k = min(k, it.upper.key)
	}
	return it.land(it.keys.SeekPrev(k))
}

func (it *iterator) Next() bool {
	return it.valid && it.land(it.keys.SeekNext(it.at))
}

func (it *iterator) Prev() bool {
	return it.valid && it.land(it.keys.SeekPrev(it.at))
}

func (it *iterator) Valid() bool   { return it.valid }
func (it *iterator) Key() []byte   { it.mustBeValid(); return it.key }
func (it *iterator) Value() []byte { it.mustBeValid(); return it.value }

func (it *iterator) Err() error {
	if it.view.engine.dead.Load() {
		return engine.ErrClosed
	}
	return it.progress.Err
}

func (it *iterator) OnProgress(report func(at []byte) error) { it.progress.Func = report }

func (it *iterator) Close() {
	if it.closed {
		return
	}
	it.land("", "", false)
	it.closed = true
	it.keys = nil
	it.view.Release()
}

// land completes a move of the iterator. It invalidates the previous key and value, and reports whether the new
// position is valid and within the bounds.
func (it *iterator) land(key, value string, arrived bool) bool {
	invariant.True(!it.closed, "engine: iterator used after Close")
	scribble(it.key)
	scribble(it.value)
	it.progress.Err = nil
	it.valid = arrived && it.within(key) && !it.view.engine.dead.Load()
	if it.valid {
		it.at = key
		it.key = append(it.key[:0], key...)
		it.value = append(it.value[:0], value...)
		it.valid = it.progress.Arrive(it.key)
	}
	return it.valid
}

func (it *iterator) within(key string) bool {
	return (!it.lower.set || it.lower.key <= key) && (!it.upper.set || key < it.upper.key)
}

func (it *iterator) mustBeValid() {
	invariant.True(it.valid, "engine: key or value of an iterator that is not valid")
}
