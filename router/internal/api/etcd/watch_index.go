package etcd

import (
	"go.etcd.io/etcd/pkg/v3/adt"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// watchedKeys holds the keys that a watch selects: one key, or the range [key, end). An empty end of a range means no limit.
type watchedKeys struct {
	key, end string
	isRange  bool
}

// watchedKeysOf reads etcd's notation, in which an empty key is the first one. It returns false for an empty range.
func watchedKeysOf(key, end []byte) (watchedKeys, bool) {
	if len(key) == 0 {
		key = []byte{0}
	}
	// A bound that is too long to exist is cut, to a length at which it keeps its order among the keys that can.
	cut := func(bound []byte) string { return string(bound[:min(len(bound), core.MaxKey+1)]) }
	switch {
	case string(end) == "\x00":
		return watchedKeys{key: cut(key), isRange: true}, true
	case len(end) > 0 && string(key) >= string(end):
		return watchedKeys{}, false
	case len(end) == 0 || cut(key) == cut(end):
		return watchedKeys{key: cut(key)}, true
	}
	return watchedKeys{cut(key), cut(end), true}, true
}

func (s watchedKeys) contains(key []byte) bool {
	if !s.isRange {
		return string(key) == s.key
	}
	return string(key) >= s.key && (s.end == "" || string(key) < s.end)
}

// interval uses strings, because the tree's Delete compares bounds with ==.
func (s watchedKeys) interval() adt.Interval { return adt.NewStringAffineInterval(s.key, s.end) }

// watchIndex finds the watches of a key without visiting others.
type watchIndex struct {
	keys   map[string]*watchGroup
	ranges map[watchedKeys]*watchGroup
	tree   adt.IntervalTree // has the groups of "ranges"
	size   int              // the number of watches
	kind   indexKind
}

// indexKind tells apart the indexes that a watch can be in at the same time.
type indexKind uint8

const (
	inFollower indexKind = iota
	inSearch
	indexes
)

// watchGroup holds the watches that select the same keys.
type watchGroup struct{ watches []*watch }

func newWatchIndex(kind indexKind) watchIndex {
	return watchIndex{kind: kind, keys: map[string]*watchGroup{}, ranges: map[watchedKeys]*watchGroup{}, tree: adt.NewIntervalTree()}
}

func (x *watchIndex) groupOf(s watchedKeys) *watchGroup {
	if s.isRange {
		return x.ranges[s]
	}
	return x.keys[s.key]
}

func (x *watchIndex) add(w *watch) {
	g := x.groupOf(w.keys)
	switch {
	case g != nil:
	case w.keys.isRange:
		g = &watchGroup{}
		x.ranges[w.keys] = g
		x.tree.Insert(w.keys.interval(), g)
	default:
		g = &watchGroup{}
		x.keys[w.keys.key] = g
	}
	x.size++
	w.slots[x.kind] = int32(len(g.watches))
	g.watches = append(g.watches, w)
}

func (x *watchIndex) remove(w *watch) {
	g := x.groupOf(w.keys)
	x.size--
	slot, last := w.slots[x.kind], len(g.watches)-1
	g.watches[slot] = g.watches[last]
	g.watches[slot].slots[x.kind] = slot
	g.watches[last] = nil
	g.watches = g.watches[:last]
	switch {
	case last > 0:
	case w.keys.isRange:
		delete(x.ranges, w.keys)
		x.tree.Delete(w.keys.interval())
	default:
		delete(x.keys, w.keys.key)
	}
}

// visit calls "each" once for every watch that selects the key.
func (x *watchIndex) visit(key []byte, each func(*watch)) {
	x.keys[string(key)].visit(each)
	if len(x.ranges) == 0 {
		return
	}
	x.tree.Visit(adt.NewStringAffinePoint(string(key)), func(found *adt.IntervalValue) bool {
		found.Val.(*watchGroup).visit(each)
		return true
	})
}

func (x *watchIndex) visitAll(each func(*watch)) {
	for _, g := range x.keys {
		g.visit(each)
	}
	for _, g := range x.ranges {
		g.visit(each)
	}
}

func (g *watchGroup) visit(each func(*watch)) {
	if g == nil {
		return
	}
	for _, w := range g.watches {
		each(w)
	}
}
