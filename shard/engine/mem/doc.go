// Package mem is the reference implementation of shard/engine. It keeps its data in memory, and can simulate crashes.
//
// An Engine lasts from a start to a crash or Close; the next Engine inherits its simulated disk. ProcessCrash keeps
// every committed batch, as the page cache would. MachineCrash loses a chosen number of the newest unsynced batches.
// After either, the old views and iterators return engine.ErrClosed.
//
// To expose bugs, the engine overwrites returned buffers once they become invalid, and panics if a view is used after
// its last release.
//
// Nothing here depends on map order, a clock or randomness, so a simulation with the same seed gives the same result.
// The package starts no goroutines. Of this project, it imports only the packages engine and invariant.
package mem
