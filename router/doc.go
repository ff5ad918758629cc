// Package router is the stateless proxy. This package only wires: Router creates the components, runs
// them and stops them in order.
//
//	gRPC (rpc)   ─┐
//	Redis (resp) ─┼─> calls, kv, scan, watch ─> dispatch ─> backend ─> stores
//	HTTP (rest)  ─┤                             │      │
//	etcd         ─┘                             │      │
//	                                          guard  routes <─ placement driver
//
// Goroutines belong to the listeners, to backend and to Router.Run.
//
//	to change                                     edit
//	a setting and its default; its flag           config.go; daemon_flags.go
//	default memory budgets and connection limits  internal/process/memory/router.go
//	the memory ceiling: its metrics and warning   ceiling.go
//	the order of start and stop; readiness        router.go; readiness.go
//	a protocol; its port and settings             package protocol; ports.go
//	what each listener is given                   grpc.go; redis.go, redis_store.go; http.go; etcd.go
//	a store in the same process                   local.go
//	a call of gRPC and HTTP; their listeners      package kv; packages rpc and rest
//	etcd's API                                    package etcd
//	the console in the browser                    console.go, package console
//	the admission of a call; its deadline         package calls
//	the default timeout; the longest              config.go and its flag; package dispatch
//	scans, range deletions, page tokens           package scan
//	how these calls go on across a split          package parts
//	transactions over shards                      package transact, dispatch/txn.go
//	the bytes of a batch's response               dispatch/batchwrite.go
//	watches                                       package watch
//	users and their rights                        access.go, package guard
//	what the driver hears of a router; how often  report.go; pd/client/router.go
//	connections to other routers                  peers.go, package pubsub
//	hot keys, usage, the list of connections      load.go, package load
//	metrics of routes and stores                  metrics.go
//	retries, overload, request metrics, slow log  package dispatch
//	the validation of a request; size limits      shard/request; shard/command
//
// The package must not import kvnode, or any part of pd except pd/client.
package router
