// Package transact is the router's side of transactions: it coordinates one over any keys, and
// completes those that other routers have abandoned. docs/internals/transactions.md has the rules.
//
// A part is what a transaction does in one shard, and the home is the shard that decides whether it commits. A
// step is one request to one shard. What a shard does with a step belongs in shard/fsm. Redis scripts, which
// read first and then commit through this package, belong in router/internal/redis.
//
//	the transaction             runs as                                     file
//	lies in one shard           one log entry (T1)                          single.go
//	writes in several shards    prepare, decide, finish, forget (X2)        attempt.go
//	only reads                  two fetches; with locks if they fail (X12)  read.go
//	has lost its router         a question to its home, finish (X7, X9)     resolver.go
//
// config.go has the pauses, the limits, and the age from which a lock counts as abandoned.
//
// Txn and Resolver are state machines. Each takes the time, a route table and responses, and
// returns the requests to send. The package has no goroutine, timer or socket, so the simulator runs
// every decision on which safety rests. router/internal/request/dispatch drives it in a router.
//
// A machine and a Forgetter have one owner, their caller. A Coordinator is shared.
package transact
