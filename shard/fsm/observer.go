package fsm

import "github.com/miruvor/miruvor/shard/effect"

// Observer lets the simulator see each write of a state machine. If the machine's engine.View implements Observer,
// the machine reports its writes there.
//
// The simulator normally learns of writes by inspecting the engine batches. For a collection that is not enough: a
// batch holds only the collection's final state, and not the ops that led to it.
type Observer interface {
	// Observe is called just before a write is buffered for the engine. "sequence" is the write's serial number in
	// the shard. If the write is rolled back, a later write gets the same number. So does the write after
	// a change that keeps its version.
	Observe(sequence, version uint64, c effect.Change)
}
