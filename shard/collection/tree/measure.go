package tree

// Contents describes the elements in one node.
type Contents struct {
	// Elements counts the node's elements, and is zero for an inner node. Bytes is the size of their keys and values,
	// including large values that have separate nodes.
	Elements, Bytes uint64
	HasChildren     bool
}

// Measure describes a stored node, which must not be a large value. Unlike parseNode it allocates
// nothing, because it runs for each leaf that is written in a namespace.
func Measure(data []byte) (Contents, error) {
	header, at := numberAt(data, 0)
	if header&1 != 0 {
		return Contents{HasChildren: true}, nil
	}
	c := Contents{Elements: header >> 1}
	for i := uint64(0); i < c.Elements && at <= len(data); i++ {
		var keyLength, flagged uint64
		keyLength, at = numberAt(data, at)
		_, at = bytesAt(data, at, keyLength)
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

// RootOf returns the root in a tree's state, and whether the tree has ever had another node.
func RootOf(state []byte) (root []byte, hadNodes bool) {
	numbered, at := numberAt(state, 0)
	return state[min(at, len(state)):], numbered > 0
}
