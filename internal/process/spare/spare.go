// Package spare reuses the memory of a slice between the iterations of a loop.
package spare

// small is the capacity up to which Reset always reuses a slice.
const small = 1 << 10

// Reset empties a slice for reuse. If the slice is large and less than an eighth of it was used, Reset returns nil
// instead, so that a burst does not pin memory.
func Reset[S ~[]E, E any](s S) S {
	if cap(s) > small && len(s) < cap(s)/8 {
		return nil
	}
	clear(s)
	return s[:0]
}
