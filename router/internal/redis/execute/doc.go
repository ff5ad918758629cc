// Package execute chooses how a Redis command commits, and changes that choice after a refusal. No
// other package of the Redis side does either.
//
// A connection describes what it wants as one Command: a request, several that must take effect
// together, or a function. Executor.Start picks the first way, and the table in ways.go each further
// one. Below it, package dispatch retries a request and package transact picks the phases of a
// transaction, for all protocols alike.
//
// The Executor has only counters. The state of a command belongs to the goroutine on which its latest
// response has arrived. The package checks no rights, and must not import resp.
//
//	to change                                              edit
//	the first way of a command                             executor.go
//	whether MSET is atomic; what EXEC becomes              plan.go
//	the way that follows a refusal                         ways.go
//	how a transaction or an op runs as a job               queue.go
//	how MSET, MGET and DEL become one Txn, or run per key  atomic.go
//	how pipelined reads of one collection run              reads.go
//	how often a job is defeated before it tries locks      limits.go
package execute
