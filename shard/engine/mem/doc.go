// Package mem is the reference engine: the contract of shard/engine in memory,
// with crashes that can be staged.
//
// An Engine lasts from a start to a crash or Close; the next Engine inherits its disk.
// ProcessCrash keeps every committed batch, as the page cache would. MachineCrash loses a
// chosen number of the newest unsynced batches. After either, the old views and iterators
// return engine.ErrClosed.
//
// To expose bugs, the engine overwrites returned buffers once they become invalid, and panics
// if a view is used after its last release.
//
// Nothing here depends on the order of a map, a clock or chance, so a seed
// replays. The package imports nothing of ours but the contract and the
// invariants, and no goroutine lives here.
package mem
