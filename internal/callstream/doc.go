// Package callstream carries many calls over one long-lived stream: the
// hop from a router to a store, and from a client to a router.
//
// A unary gRPC call costs 33 us on each side, one in a batch of 32 costs 2.6. The next batch
// fills while one is written, and a lone call leaves at once, without a timer.
//
// Every call completes exactly once: Answered, Unsent (it had no effect) or Lost (its outcome
// is unknown). The owner decides about retries; the stream never resends.
//
// Limits and gRPC options are in config.go, queueing and deadlines in stream.go, connecting
// and batching in run.go, health checks in alive.go, the server side in serve.go and
// answers.go. A Stream runs a reader, a writer and an optional health checker until Close.
package callstream
