package tree

// Splice describes one change to a tree's entries: its position, and how many entries were removed and inserted
// there.
type Splice struct {
	At, Removed, Inserted uint64
	// Key is the key of the changed entry. It is empty if the change has addressed the entry by its rank.
	Key []byte
}

// Track makes the tree record its changes, which Splices returns. Recording adds nothing to Tree.Work, so it cannot
// change the outcome of an operation.
func (t *Tree) Track() { t.tracks = true }

// Splices returns the insertions, overwrites and removals since Tree.Track was called, in order.
func (t *Tree) Splices() []Splice { return t.splices }

// noteStore must be called just before an entry is inserted or overwritten. It records the entry's position in
// t.splices, so that a backup can copy just the changed elements. It reads only nodes that the write needs anyway.
func (t *Tree) noteStore(at place) {
	rank, exists := at.rank, !at.insert
	if at.byKey {
		rank, exists = t.rank(at.key)
	}
	s := Splice{At: rank, Inserted: 1, Key: at.key}
	if exists {
		s.Removed = 1
	}
	t.splices = append(t.splices, s)
}
