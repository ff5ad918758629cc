// Package client is the Go client of Miruvor.
//
//	kv, err := client.Open(ctx, "localhost:7400", client.Options{Namespace: "demo"})
//	...
//	defer kv.Close()
//	put, err := kv.Put(ctx, []byte("hello"), []byte("world"))
//
// A Client is safe for concurrent use. Concurrent calls are batched automatically, and a single call is sent without
// delay. Given a comma-separated list of routers, the client balances calls over the reachable ones. An address may
// be that of a TCP load balancer. Of a host name's addresses, each connection uses a random one.
//
// [Client.Scan] reads one state of a range. To make several reads of one state, take a [Snapshot]. To write depending
// on a range, scan it with the [Tx] of [Client.Transact].
//
// Writes are sent in a session. If a broken connection or a leader change leaves the outcome of a write unknown, the
// client retries it until the deadline. The write takes effect once, and a retry returns the original result.
//
// Errors are of three kinds. [ErrRefused] means that the call had no effect. [ErrUnknown] means that a write may have
// taken effect, usually because time ran out: read the key, or repeat the write if that is safe. [ErrFault] means
// that a store is damaged.
//
//	switch {
//	case errors.Is(err, client.ErrUnknown): // read the key, or put again if that does no harm
//	case errors.Is(err, client.ErrTemporary): // nothing happened: try again later
//	case errors.Is(err, client.ErrRefused): // nothing happened: change the request
//	}
//
// Reads and temporarily refused writes are also retried until the deadline, on another router if there is one.
//
// If the application has called otel.SetTracerProvider, each call except a watch has an OpenTelemetry span, which
// routers with --otlp-endpoint continue. Spans have no keys or values.
//
// The package needs no cgo. It runs three goroutines per router until Close, and one per scan or range deletion. All
// watches to one router share one further connection.
package client

// For maintainers:
//
//	to change                                       edit
//	an option or its default; the choice of router  client.go
//	how many routers a client may have              client.go (maxRouters)
//	which errors are retried; the backoff           do.go
//	the kinds of error and their texts              errors.go
//	connecting to a router; its health check        endpoint.go
//	replacing a silent connection                   internal/net/hedge
//	batching, message size, keepalive               internal/net/callstream/config.go
//	Get, BatchGet; a write and its options          kv.go; write.go, wire.go
//	BatchWrite; Txn; Transact and its retries       batch.go; txn.go; transact.go
//	Tx; its scans; what its commit compares         transact_tx.go; transact_scan.go; transact_view.go
//	the increments of a Tx                          transact_increment.go
//	snapshots; renewing them; a Range's bounds      snapshot.go; snapshot_renew.go; keyrange.go
//	Scan; DeleteRange; when either has stalled      scan.go; deleterange.go; watchdog.go
//	Watch; whole commits; its connections           watch.go; watch_commits.go; watch_stream.go
//	how many large writes are in flight             largewrites.go
//	spans                                           tracing.go
//	refusals of options                             mistakes.go
//	the namespace and the database                  selection.go
//	collections                                     collection.go, collection_read.go
//	strings of over 4 MiB                           longstring.go
//	replacing a token                               token.go
