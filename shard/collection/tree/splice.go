package tree

// Splice is one change to the sequence of a tree's entries.
type Splice struct {
	At, Removed, Inserted uint64
	// Key is that of the entry, unless the change has named it by its rank.
	Key []byte
}

// Track makes the tree list its changes for Splices. It adds nothing to Work, so no outcome depends on it.
func (t *Tree) Track() { t.tracks = true }

// Splices returns the changes since Track, in order.
func (t *Tree) Splices() []Splice { return t.splices }

// noteStore precedes a write, whose path it reads.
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
