// Package backend manages a router's connections to the stores. It keeps one stream per store, or a few. A stream is
// opened when the router learns of the store, and closed when the store leaves or changes its address.
//
// While a store cannot be reached directly, another store relays the connection (links.go). A store in the same
// process is reached without a socket (local.go).
//
// Pool owns the streams. Looking up a stream needs no lock, whereas adding or removing a store does. The package does
// no routing and no retries.
//
// Batching and reconnecting are in internal/net/callstream. Keepalive and dialing are in internal/net/hop. The
// default limits are in router/config.go.
package backend
