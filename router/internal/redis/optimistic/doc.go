// Package optimistic runs functions over any keys as optimistic transactions (T8, X17).
//
// A Redis script decides what to write by what it reads, so it cannot be sent to the shards as one request.
// Instead it runs in the router, reads from the shards without locks, and buffers its writes in memory. One
// commit then verifies that nothing it read has changed, and applies the writes. Otherwise the script runs
// again. Scripts on the same keys wait in one queue and share a commit, so the hotter a key is, the less each
// call costs.
//
// The package uses these terms:
//
//	job       a function that must take effect atomically, such as a script or an EXEC
//	run       one execution of a job's function
//	hash      the partition hash of a key; keys with the same {tag} have the same hash and shard
//	queue     the jobs that wait for each other because they declare common hashes
//	round     the jobs of one queue that commit together
//	attempt   one pass of a round: read, run each job, commit
//	conflict  the end of an attempt without an effect, usually because a key has changed
//	claim     a round's request that other writers wait until it has committed
//	freeze    an attempt's request that the shards stop expiry and eviction of the keys that it has read
//	op        an operation on a collection, such as a push to a list
//
// Start reading at the types Runner, Job, round and Tx. The Runner owns the queues. Each queue with jobs has a
// goroutine, which owns the current round and its Tx.
//
// Package scheduler decides when a job may use the CPU, and package readahead has the heuristics that save round
// trips. This package checks no permissions, so a job must check those of its caller. It must not import the
// packages that know Redis commands or connections.
//
//	to change                                       edit
//	any limit or time                               limits.go
//	which queue a job joins                         runner.go, queues.go
//	when a round commits or retries                 round.go
//	how long conflicts are retried                  Config.RetryTime, which package resp sets
//	how a job runs, and when it is suspended        run.go
//	how a command reads and writes the Tx           requests.go, records.go, tx.go, undo.go
//	strings above 4 MiB                             large_strings.go
//	when a string is changed in place               strings.go
//	when a commit has patches instead of a string   strings_chunks.go
//	how collections are read and committed          collection_*.go
//	how keys are fetched, and which in advance      fetch.go, readahead_*.go
//	how the keys of a loop are found                readahead_dryrun.go, readahead_pages.go
//	the random numbers and times of a job's runs    readahead_chance.go
//	what a commit holds, and how it is sent         changes.go, commit.go
//	how the ranges of KEYS and SCAN are compared    listing.go
//	how WATCH depends on an absent key              absences.go
//	when reads are validated before the commit      validate.go
//	from which moment a TTL counts                  clock.go
//	when a job may use the router's clock           clock_check.go
//	what a round does after repeated conflicts      claims*.go, backoff.go
//	when expiry and eviction wait for a round       freeze*.go
//	how a round that only reads avoids both         snapshot.go
//	deadlines, and shards without a leader          deadline.go, parked.go
//	jobs with too many keys or bytes                size.go, wide.go, large*.go
//	what a spreading would make too large           spreading.go
//	what a job is charged                           charge.go
package optimistic
