// Package backend is a router's connections to stores: one callstream (or a
// few) per store, opened when first needed, closed when the store leaves or
// moves.
//
// Pool owns the streams. A lookup costs an atomic load and a map access; only adding or
// removing a store takes the lock. The package does no routing and no retries.
package backend
