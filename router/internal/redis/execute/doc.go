// Package execute chooses the strategy with which a Redis command commits, and the next strategy after a refusal.
//
// A connection describes what it wants as one Command: a request, several requests that must take effect together, or
// a job. Executor.Start picks the first strategy. After a refusal, the table [transitions] gives the next one.
//
// Two other packages take part in that choice:
//
//   - Package resp decides when to merge the commands of a pipeline into one request. If that request is refused,
//     resp asks RunsPerCommand whether to run them one by one. Package resp also tries an EXEC with APPEND as a Txn
//     first, and as a job if that is refused.
//   - Package optimistic decides how a job commits, and has its own fallbacks. It may restrict a round to one
//     partition hash, commit its jobs separately, or copy a collection instead of renaming it.
//
// Below all strategies, package dispatch retries a request and package transact picks the phases of a transaction,
// for all protocols alike.
//
// The Executor holds no state of any command. That state belongs to the goroutine on which the command's latest
// response has arrived. The package checks no permissions, and must not import resp.
//
//	to change                                              edit
//	the first strategy of a command                        executor.go, execution.go
//	whether MSET is atomic, and how an EXEC runs           plan.go
//	the strategy that follows a refusal                    strategies.go
//	how a transaction or an op runs as a job               queue.go
//	what follows when an EXEC meets a limit of a store     exec.go
//	when many edits of a string run as a job               edits.go
//	large replies, and searches of long lists              longread.go
//	commands that have met a string above 4 MiB            longstring.go
//	how requests share the commits of scripts              chain.go
//	how MSET, MGET and DEL become one Txn                  atomic.go
//	how pipelined reads share one Txn                      atomic.go
//	a pipeline's transaction over shards                   run.go
//	when merged commands must run alone                    merged.go
//	the conflicts allowed before falling back to locks     limits.go
package execute
