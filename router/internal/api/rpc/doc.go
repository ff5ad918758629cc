// Package rpc is the router's gRPC listener. It serves the KV service, discovery and health checks, and
// forwards the calls of miructl to the placement driver.
//
//	to change                                       edit
//	a limit; idle time and the server's own pings   config.go; those with a flag: router/config.go
//	message size, windows, clients' pings           internal/net/callstream/config.go
//	the services; how callers are identified        server.go
//	the memory of open calls; of waiting requests   gate.go; queues.go
//	the memory of unread responses                  responses.go, responses_unary.go
//	namespaces and databases of clients             selection.go, internal/keyspace/plainkeys
//	which calls are audited                         audit.go
//	unary calls; Stream                             kv.go; stream.go
//	BatchGet, also of one moment                    batchget.go
//	Scan and DeleteRange                            scan.go, package scan
//	Watch                                           watch.go, package watch
//	Dump and Load                                   collection_dump.go, collection_load.go
//	cuts for backups                                cut.go, package cut
//	snapshots for clients                           snapshot.go, package cut
//	when either is renewed                          cut_renew.go
//	calls for the placement driver; Discover        admin.go; discovery.go
//
// Goroutines belong to gRPC. The package must not import another listener.
package rpc
