// Package backend is a router's connections to stores: one callstream (or a few) per store,
// opened when the store is known, closed when it leaves or moves. While a store cannot be reached
// directly, another store relays the connection (links.go). The stream to a store in the same process
// needs no socket (local.go).
//
// Pool owns the streams. A lookup costs an atomic load and a map access; only adding or
// removing a store takes the lock. The package does no routing and no retries.
//
// Batching and reconnects are in internal/net/callstream, keepalive and dialing in internal/net/hop, and
// the defaults of the limits in router/config.go.
package backend
