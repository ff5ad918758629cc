// Package transact is the router's side of transactions. It coordinates transactions within and across shards, and
// completes those that other routers have abandoned. docs/internals/transactions.md has the rules.
//
// A part is what a transaction does in one shard. The home is the shard that decides whether the transaction commits.
// A step is one request to one shard. The shard's side is in shard/fsm. Redis scripts commit through this package,
// but their code is in router/internal/redis.
//
//	the transaction             runs as                                     file
//	lies in one shard           one log entry (T1)                          single.go
//	writes in several shards    prepare, decide, finish, forget (X2)        attempt.go
//	meets a lock                a wait in line, then the same steps (X66)   turn.go, lines.go
//	writes a busy key           the same steps, with that key's home (X67)  home.go
//	only reads                  two fetches; with locks if they fail (X12)  read.go
//	compares a range            one entry, or locks in its shards (X36)     single.go, attempt.go
//	is wide, or has many ranges the same steps, with more time (X50, X36)   wide.go
//	deletes ranges of any size  locks, decide, many finishes (X62)          flush.go
//	has lost its router         a question to its home, finish (X7, X9)     resolver.go
//
// config.go has the pauses, the limits, and the age at which a lock counts as abandoned.
//
// Txn, Flush and Resolver are state machines. Each takes the time, a route table and responses, and returns the requests to
// send. In a router, router/internal/request/dispatch sends them. The package has no goroutine, timer or socket, so
// the simulator can run the same code.
//
// A Coordinator is safe for concurrent use. The types Txn, Flush, Resolver and Forgetter are not.
package transact
