// Package callstream carries many calls over one long-lived stream: the hop from a router to a store, and from a
// client to a router.
//
// A unary gRPC call costs 33 us on each side, but a call in a batch of 32 costs only 2.6 us. The next batch fills
// while the previous one is written, and a lone call leaves at once, without a timer.
//
// Every call completes exactly once: Answered, Unsent (it had no effect) or Lost (its outcome is unknown). The caller
// decides about retries; the stream never resends.
//
// A Stream runs a reader, a writer and an optional health checker until Close.
//
//	to change                                       edit
//	the largest message; the size of a batch        config.go
//	calls in flight: of a router; of the Go client  router/config.go and its flags; router/client/client.go
//	gRPC windows and pings of a router's clients    config.go (DialOptions, ServerOptions)
//	the router's own pings; those of a store        router/internal/api/rpc/config.go; internal/net/hop/heartbeat.go
//	queueing and deadlines; connecting, batching    stream.go; run.go
//	the order of the tenants in a long queue        turns.go
//	how long a message waits for more calls         gather.go
//	when a silent server is probed                  alive.go
//	the server side; its queue of responses         serve.go; answers.go
//	a server in the same process                    local.go
package callstream
