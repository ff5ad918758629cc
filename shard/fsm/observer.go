package fsm

import "github.com/miruvor/miruvor/shard/effect"

// Observer is an optional interface of a machine's engine.View. The machine reports each write to it. Only the
// simulator implements Observer.
//
// The simulator learns a shard's history from the engine batches. For collections that is not enough: a batch has
// only the last head record of a key, and does not say which op wrote that head.
type Observer interface {
	// Observe is called before a write is staged. If the write is rolled back, a later write reuses its sequence
	// number.
	Observe(sequence, version uint64, c effect.Change)
}
