// Package rpc is the router's gRPC listener. It serves package kv, watches, discovery and health checks,
// and forwards the calls of miructl to the placement driver.
//
//	to change                                       edit
//	a limit; idle time and the server's own pings   config.go; those with a flag: router/config.go
//	message size, windows, clients' pings           internal/net/callstream/config.go
//	the services; how callers are identified        server.go
//	the memory of open calls; of waiting requests   gate.go; queues.go
//	the memory of unread responses                  responses.go, responses_unary.go
//	namespaces and databases of clients             selection.go, internal/keyspace/plainkeys
//	what a call does, needs and audits              package kv
//	Stream; how scans are sent                      stream.go; scan.go
//	Watch                                           watch.go, package watch
//	calls for the placement driver; Discover        admin.go; discovery.go
//
// Goroutines belong to gRPC. The package must not import another listener.
package rpc
