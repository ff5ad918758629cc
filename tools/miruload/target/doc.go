// Package target has a client for each system that miruload can measure. It reaches Miruvor through the Go client,
// plain gRPC, HTTP or the Redis protocol. It reaches etcd and Redis through their own clients, and Oxia through its
// gRPC protocol.
//
// Each client is used as its makers advise, so that a comparison shows differences between the systems rather than
// between the clients. A KV is one connection, and is safe for concurrent use. This package measures nothing.
package target
