package tree

// Splice is one change to the sequence of a tree's entries.
type Splice struct {
	At, Removed, Inserted uint64
	// Key is the key of the changed entry. It is empty if the change has addressed the entry by its rank.
	Key []byte
}

// Track makes the tree record its changes, which Splices returns. Recording adds nothing to Tree.Work, so it cannot
// change the outcome of an operation.
func (t *Tree) Track() { t.tracks = true }

// Splices returns the changes since Track, in order.
func (t *Tree) Splices() []Splice { return t.splices }

// noteStore records a write in t.splices, and must be called before the write. It reads only nodes that the write
// reads too.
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
