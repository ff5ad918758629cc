// Package readahead prefetches and caches keys, so that scripts need not wait for one read after another.
//
// A script runs in the router and its keys are in the stores, so every key that the router lacks costs a round trip.
// Package optimistic runs jobs, such as scripts, in groups called rounds, and the whole round waits for that read.
// Six mechanisms avoid the wait. The last column names their types in this package:
//
//	mechanism          supplies                                    applies               here
//	declared keys      the keys in KEYS, before the round runs     everywhere            -
//	prediction         keys that contain the IDs of waiting calls  everywhere            Example
//	speculative read   a cached record, in place of a read         keys with a {tag}     Cache
//	dry run            the keys of a loop, however far apart       everywhere            Guesses
//	pages              the neighbours of a key, without a guess    everywhere            Pages, Allowance
//	sweep              many nodes of a collection, for a loop      everywhere            Sweep
//
// Each mechanism must pay while all the others are on. Its gain stands beside its code, as the round trips of a
// workload and the bytes of its reads, with and without that mechanism. They were counted in virtual time, against one
// state machine that stands for 16 shards and answers after a fixed delay. The workloads over keys are those of
// eval/job_pages_test.go, unless the comment describes another.
//
// This package holds the heuristics and data structures that need no transaction. It sends no request and must not
// import package optimistic, which does the reading.
//
// No result of a script depends on a heuristic being right. A job sees only the keys that it asks for, and its commit
// verifies all of them. A wrong prediction only wastes a read. A wrong speculative read makes the round run again.
//
// All rounds of a router share one Cache. Each value of another type belongs to the goroutine of one round.
//
//	to change                               edit
//	any limit                               limits.go
//	what is cached, and for how long        cache.go
//	when a read is speculative              speculate.go
//	where a prediction looks for IDs        predict.go
//	how IDs are found in a text             predict_ids.go
//	which replies a dry run gets            guess.go
//	the size and the ranges of pages        pages.go
//	when a job may read pages               allowance.go
//	which nodes are read for a loop         sweep.go
package readahead
