package watch

import (
	"slices"
	"sync"
)

// index finds the watches that may be interested in a changed key, without visiting all watches. A watch of a key
// range is listed under the common prefix of the range's start and end.
type index struct {
	mu             sync.RWMutex
	keys, prefixes map[string][]*watch
	// lengths holds the length of each watched prefix, in ascending order. It speeds up matching: if all prefixes
	// have 3 or 5 bytes, only a changed key's first 3 and first 5 bytes are looked up.
	lengths []int
	count   int
	closed  bool
}

func newIndex() *index { return &index{keys: map[string][]*watch{}, prefixes: map[string][]*watch{}} }

func (x *index) listsOf(w *watch) map[string][]*watch {
	if w.selection.exact {
		return x.keys
	}
	return x.prefixes
}

// add adds a watch to the index. It returns false if the index is closed.
func (x *index) add(w *watch) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return false
	}
	x.count++
	lists, prefix := x.listsOf(w), string(w.selection.prefix)
	w.slot = len(lists[prefix])
	lists[prefix] = append(lists[prefix], w)
	if w.slot == 0 && !w.selection.exact {
		at, _ := slices.BinarySearch(x.lengths, len(prefix))
		x.lengths = slices.Insert(x.lengths, at, len(prefix))
	}
	return true
}

func (x *index) remove(w *watch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.count--
	lists, prefix := x.listsOf(w), string(w.selection.prefix)
	list := lists[prefix]
	last := len(list) - 1
	list[w.slot] = list[last]
	list[w.slot].slot = w.slot
	list[last] = nil
	if last > 0 {
		lists[prefix] = list[:last]
		return
	}
	delete(lists, prefix)
	if !w.selection.exact {
		at, _ := slices.BinarySearch(x.lengths, len(prefix))
		x.lengths = slices.Delete(x.lengths, at, at+1)
	}
}

// match appends the watches that select a key. The caller holds the read lock.
func (x *index) match(found []*watch, key []byte) []*watch {
	found = append(found, x.keys[string(key)]...)
	for rest := x.lengths; len(rest) > 0 && rest[0] <= len(key); {
		for _, w := range x.prefixes[string(key[:rest[0]])] {
			if w.selection.whole || w.selection.holds(key) {
				found = append(found, w)
			}
		}
		longer, _ := slices.BinarySearch(rest, rest[0]+1)
		rest = rest[longer:]
	}
	return found
}

func (x *index) all() []*watch {
	x.mu.RLock()
	defer x.mu.RUnlock()
	all := make([]*watch, 0, x.count)
	for _, lists := range []map[string][]*watch{x.keys, x.prefixes} {
		for _, list := range lists {
			all = append(all, list...)
		}
	}
	return all
}

func (x *index) len() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.count
}

// close refuses all later watches.
func (x *index) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed = true
}
