package tree

// Contents describes the elements in one node.
type Contents struct {
	// Elements counts the node's elements, and is zero for an inner node. Bytes is the size of their keys and values,
	// including those that have separate nodes.
	Elements, Bytes uint64
	HasChildren     bool
}

// Measure returns the number and total size of the elements in an encoded leaf. Both are zero for an inner node.
//
// To track the size of a namespace, a shard measures every leaf that it writes. Measure must therefore be cheap, and
// avoids the allocations of parseNode.
func Measure(data []byte) (Contents, error) {
	header, at := numberAt(data, 0)
	if header&1 != 0 {
		return Contents{HasChildren: true}, nil
	}
	c := Contents{Elements: header >> 1}
	for i := uint64(0); i < c.Elements && at <= len(data); i++ {
		var keyLength, flagged uint64
		keyLength, at = numberAt(data, at)
		_, at = bytesAt(data, at, keyLength&^longKeyFlag)
		if keyLength&longKeyFlag != 0 {
			c.HasChildren = true
			_, at = numberAt(data, at)
			keyLength, at = numberAt(data, at)
		}
		flagged, at = numberAt(data, at)
		valueLength := flagged >> 1
		_, at = bytesAt(data, at, valueLength)
		if flagged&1 != 0 {
			c.HasChildren = true
			_, at = numberAt(data, at)
			valueLength, at = numberAt(data, at)
		}
		c.Bytes += keyLength + valueLength
	}
	if at != len(data) {
		return Contents{}, corrupt("a node of %d bytes is malformed", len(data))
	}
	return c, nil
}

// RootOf extracts the encoded root node from the state that Tree.Commit has returned. It also reports whether the
// tree has ever had a node besides the root.
func RootOf(state []byte) (root []byte, hadNodes bool) {
	numbered, at := numberAt(state, 0)
	return state[min(at, len(state)):], numbered > 0
}
