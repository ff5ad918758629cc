package tree

import "sync"

// slabEntries hold the nodes of a path in a tree of any usual height.
const slabEntries = 512

// slab is memory for the entries that one operation decodes. Allocating them took a quarter of the
// time of an insertion into a large tree.
type slab struct {
	entries [slabEntries]entry
	used    int
}

var slabs = sync.Pool{New: func() any { return new(slab) }}

// take returns zeroed entries, with room for the one that most writes insert. A nil slab allocates.
func (s *slab) take(count int) []entry {
	if s == nil || count >= slabEntries-s.used {
		return make([]entry, count, count+1)
	}
	start := s.used
	s.used += count + 1
	return s.entries[start : start+count : s.used]
}

// Close lets other operations reuse the tree's memory. Only the bytes that its methods have returned
// stay valid.
func (t *Tree) Close() {
	clear(t.slab.entries[:t.slab.used])
	t.slab.used = 0
	slabs.Put(t.slab)
	t.slab = nil
	t.root = nil
}
