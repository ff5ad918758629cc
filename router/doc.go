// Package router is the stateless proxy. It connects three listeners to one dispatcher:
//
//	gRPC (this package) ─┐
//	Redis (resp)        ─┼─> server ─> dispatch ─> backend ─> stores
//	HTTP (rest)         ─┘             │      │
//	                                 guard  routes <─ placement driver
//
// Router creates these parts, runs them and stops them in order. server is the gRPC service, and
// divides the calls that span shards into requests for the dispatcher. Package dispatch follows one
// request from there to its store.
//
// Goroutines belong to the listeners, to backend and to Router.Run.
//
//	to change                                     edit
//	a setting and its default; its flag           config.go; cmd/miruvor-router/flags.go
//	default memory budgets and connection limits  internal/memory/plans.go
//	the order of start and stop; readiness        router.go
//	the gRPC listener; the memory of open calls   frontend.go; gate.go
//	gRPC idle time, the server's own pings        frontend.go
//	gRPC message size, windows, clients' pings    internal/callstream/config.go
//	what the Redis or HTTP listener is given      redis.go, http.go
//	the console in the browser                    console.go, package console
//	unary calls and their deadlines; Stream       kv.go; stream.go
//	the default timeout; the longest              config.go and its flag; dispatch/dispatcher.go
//	BatchGet; DeleteRange                         batchget.go; deleterange.go
//	transactions over shards; reads of one moment package transact, dispatch/txn.go; txn.go
//	the bytes of a batch's response               dispatch/batchwrite.go
//	Scan; its page sizes; page tokens             scan.go; merge.go, kvnode/store/pages.go; token.go
//	how these calls go on across a split          package parts; token_split.go
//	scans at once; the window of one              config.go and its flag; internal/memory/plans.go
//	Watch                                         watch.go, package watch
//	the memory of unread responses                responses.go, gathered.go
//	how callers are identified and charged        access.go, package guard
//	what the driver hears of a router; how often  report.go; pd/client/router.go
//	connections to other routers                  peers.go, package pubsub
//	hot keys, usage, the list of connections      load.go, package load
//	metrics of routes and stores; of gRPC         metrics.go; frontend.go
//	retries, overload, request metrics, slow log  package dispatch
//	the validation of a request; size limits      shard/request; shard/command
//
// The package must not import kvnode, or any part of pd except pd/client.
package router
