// Package threshold lets tests reach, with little data, the code that handles large data. It imports no other package
// of the project.
package threshold

import "sync/atomic"

// Size is a size from which data is stored or moved in another way. Clients cannot see it, unlike a limit.
type Size struct{ Normal, Tiny int }

var tiny atomic.Bool

// Get returns the size that this process uses.
func (s Size) Get() int {
	if tiny.Load() {
		return s.Tiny
	}
	return s.Normal
}

// UseTiny makes the whole process use tiny sizes, until restore is called. Replicas must agree on the sizes, and stored
// data depends on them, so only a test that runs all replicas in one process may call it.
func UseTiny() (restore func()) {
	was := tiny.Swap(true)
	return func() { tiny.Store(was) }
}
