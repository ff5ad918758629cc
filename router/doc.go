// Package router is the stateless proxy. It accepts gRPC, Redis (resp) and HTTP (rest)
// requests, looks up the shard leader (routes) and forwards them in batches (backend). A
// flight is one request with all its attempts. Unary calls (kv.go), streams (stream.go),
// batches (batchget.go, batchwrite.go) and scans (scan.go, merge.go) all start flights. Change
// validation in limits.go, overload protection in admission.go and listeners in frontend.go.
// Package guard decides on users, rights and quotas; access.go connects it.
// Metrics are in metrics.go. The size limits of keys and values come from shard/command.
//
// Only flight.go retries. It retries at once after a new leader hint, a corrected timestamp,
// or a stale read that a replica is too old for. It retries after a backoff if a store is
// unreachable or retry.go classifies its error as retryable. Writes are retried in a session,
// the client's or the router's, so they take effect once. retry.go is stateless policy: fail,
// same store or another replica, and how long to wait. largevalues.go handles no failure: if a
// get returned only the length of a large value, it waits for memory and repeats the get.
// control.go starts the first attempt, caps the deadline and builds the error when it passes.
//
// A flight runs on the store's stream or on a timer, and has its own goroutine only while it
// waits for memory. Other goroutines belong to the frontends, backend and Router.Run.
//
// The package must not import kvnode, or any part of pd except pd/client.
package router
