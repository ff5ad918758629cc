// Package spare reuses the memory of a slice between the iterations of a loop.
package spare

// Reset always reuses a slice whose capacity is at most "small". It discards a larger slice if most of the capacity
// was unused.
const small = 1 << 10

// Reset empties a slice for reuse. If the slice is large and less than an eighth of it was used, Reset returns nil
// instead, so that the memory from an earlier burst of load can be freed.
func Reset[S ~[]E, E any](s S) S {
	if cap(s) > small && len(s) < cap(s)/8 {
		return nil
	}
	clear(s)
	return s[:0]
}
