package fsm

import "github.com/miruvor/miruvor/shard/effect"

// Observer is a view that is shown each write of its machine. Only the simulator has one.
//
// The simulator learns a shard's history from its batches. For collections that is not enough: a
// batch has only the last head of a key, and nothing says which op has made it.
type Observer interface {
	// Observe is called before a write is staged. If the write is rolled back, a later write reuses its sequence
	// number.
	Observe(sequence, version uint64, c effect.Change)
}
