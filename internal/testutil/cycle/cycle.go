// Package cycle searches the graphs of the simulators' serializability checks.
package cycle

import "slices"

// Find returns the vertices of a cycle in order, or nil if none can be reached from the roots.
func Find[V comparable](roots []V, successors func(V) []V) []V {
	var path []V
	onPath := map[V]bool{} // has every visited vertex
	var search func(V) bool
	search = func(v V) bool {
		if closes, visited := onPath[v]; visited {
			if closes {
				path = path[slices.Index(path, v):]
			}
			return closes
		}
		path, onPath[v] = append(path, v), true
		if slices.ContainsFunc(successors(v), search) {
			return true
		}
		path, onPath[v] = path[:len(path)-1], false
		return false
	}
	if !slices.ContainsFunc(roots, search) {
		return nil
	}
	// Take every shortcut, to keep the failure message short.
	short := []V{path[0]}
	for at := 0; !slices.Contains(successors(path[at]), path[0]); {
		for _, next := range successors(path[at]) {
			at = max(at, slices.Index(path, next))
		}
		short = append(short, path[at])
	}
	return short
}
