// Package tracking remembers which clients of a router cache which keys, and finds the keys that
// they must drop (docs/guides/pubsub.md).
//
// A Table holds the keys of all clients under one lock, and gets the changes of their namespaces,
// each from its own Stream. A Client belongs to one connection. The package knows neither the Redis
// protocol nor users, and starts no goroutine.
//
//	to change                                 edit
//	what a change does; a full table          table.go
//	when a key is stale; a client's own write client.go
//	the commands; how invalidations are sent  router/internal/redis/resp/cmd_tracking.go, conn_tracking.go
//	the size of the table                     router/internal/redis/resp/server.go (New)
//	a metric                                  metrics.go
package tracking
