package tree

import "slices"

// ReadSubtrees returns the given nodes and all below them, depth first. It stops after the node with which their
// size reaches maxBytes.
func ReadSubtrees(from Nodes, roots []uint64, maxBytes int) (read []Node, err error) {
	stack := slices.Clone(roots)
	slices.Reverse(stack)
	for len(stack) > 0 && maxBytes > 0 {
		number := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		data, err := from.Node(number)
		if err != nil {
			return nil, err
		}
		read = append(read, Node{number, data})
		maxBytes -= len(data)
		if IsValue(number) {
			continue
		}
		children, err := Children(data)
		if err != nil {
			return nil, err
		}
		slices.Reverse(children)
		stack = append(stack, children...)
	}
	return read, nil
}
