// Package dispatch takes a request from any listener to its shard and returns one response. It finds the leader,
// retries, and protects the router from overload.
//
// A put passes through it like this:
//
//  1. The listener validates it (shard/request) and calls Dispatcher.Start with a callback.
//  2. Dispatcher.launch creates a flight: the request with all its attempts. It checks the caller's rights (guard),
//     numbers the write in the router's session if the client has none, and takes an admission slot or answers BUSY.
//     A large write then waits for the limit on large writes in flight.
//  3. The flight looks up the key's shard and leader (routes), and queues an attempt on that store's stream
//     (backend). Start returns.
//  4. The stream hands the result to the flight. After an error, package retry decides whether to fail, retry at the
//     same store or try another replica; step 3 repeats until the deadline.
//  5. The flight frees its slot, records its metrics and calls the callback.
//
// A get is the same without a session, but is repeated with reserved memory if its value is large. A batch of writes
// becomes one flight for each shard. Scans and range deletions start a flight for each page, with StartPinned.
//
// An atomic batch, or a Txn of several hashes, passes step 2 once. A state machine of package transact then says
// which requests to send, and each of them is a flight from step 3 on (txn.go).
//
// When a shard splits, a flight that is routed by its key goes on at a child. A flight that is tied to the old shard
// ends, and its caller divides the part again (package parts).
//
// A flight runs on its caller's goroutine, the store's stream or a timer. It has its own goroutine only while it
// waits, as for memory, a quota or a script's claim.
//
//	to change                                      edit
//	which errors are retried; the backoff          router/routing/retry/decide.go; router/routing/retry/config.go
//	which replica is tried                         router/routing/retry/attempts.go
//	what a broken connection means                 flight.go (handleUnsent, handleLost)
//	which reads a store in this process may serve  local.go
//	how long a stale read waits for a follower     nearest.go
//	which gets share one request to a store        sharedfetch.go
//	any limit or time that has no flag             limits.go
//	the error message at the deadline              deadline.go
//	when a snapshot's store counts as lost         cut.go
//	when the router answers BUSY                   admission.go
//	writes that wait for a quota or for eviction   quota.go
//	who is spared BUSY in another's overload       shares.go
//	the reserve for renewals of leases and locks   renewal.go
//	writes that wait for the claim of a script     claims.go
//	memory for large reads; for large writes       largevalues.go; largewrites.go
//	whose work a request is; what it has cost      cost.go
//	the Go client's own backoff; its write window  router/client/do.go; router/client/largewrites.go
//	how a batch is divided and answered            batchwrite.go; router/routing/parts/batch.go
//	parts that move after a split                  pinned.go
//	transactions; their steps; their metrics       txn.go; txn_run.go; txn_metrics.go
//	which transactions run as one; when            txn_shared.go; txn_lanes.go
//	which steps, or writes, leave together         txn_groups.go; writeinterval.go
//	resolving locks; forgetting commits            txn_background.go
//	pages of changes, for watches                  feed.go
//	waiting for a key, for blocking commands       collection_wait.go
//	a request metric; the slow log                 metrics.go; slow.go
//	which timeouts health reports                  timeouts.go
//	what miructl top learns of a request           load.go
//	a request's validation, routing key or name    shard/request/kinds.go
//	default timeout, queue delay, slow threshold   router/config.go
//	how many requests may be in flight             router/config.go
//	how many bytes may be in flight                internal/process/memory/router.go
//
// The package knows no listener and must not import one.
package dispatch
