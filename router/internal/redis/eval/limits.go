package eval

import "time"

// Limits on jobs. The limits on their keys are in package optimistic, and those on the interpreter in package script.
const (
	// maxJobReplyBytes is the limit for each of two sizes:
	//   - All replies that one job keeps in memory for its client.
	//   - The data that any single command of the job reads.
	maxJobReplyBytes = 64 << 20
	// freeJobBytes is how much memory a job may use without reserving it in the memory budget. A connection has at
	// most 1,024 jobs in flight, so at most 1 MiB per connection goes uncounted.
	freeJobBytes = 1 << 10
	// paceBytes is how many bytes a long command, such as SORT, may process before it lets other jobs use the CPU.
	paceBytes = 64 << 10
	// Job.Pace estimates a job's CPU use in bytes processed, to decide when other jobs should run. opBytes is the
	// amount that it adds for each request, on top of the response's size.
	opBytes = 4 << 10
)

// Limits and settings for calls of scripts.
const (
	// maxScratchBytes limits the reply buffers that are reused for redis.call. A callScratch with a larger buffer is
	// not returned to its pool.
	maxScratchBytes = 4 << 10
	// maxScratchResponses limits the capacity of the slice of responses that is reused from one redis.call to the
	// next.
	maxScratchResponses = 256
	// Once a script has written in trustedRuns consecutive runs, the router expects its next run to write too (X23).
	// That run's reads skip the Raft read round, because the commit will verify them anyway. If the run writes
	// nothing after all, verifying its reads costs an extra Raft log entry.
	trustedRuns = 8
	// killAfter is how long a script must have run before SCRIPT KILL stops it. The delay spares the ordinary
	// scripts that run beside a stuck one.
	killAfter = 100 * time.Millisecond
)

// Sizes and limits of the script cache.
const (
	// shaLength is the length of a script's name, which is the SHA-1 of its source in hexadecimal.
	shaLength = 40
	// cacheEntryBytes is roughly what a cached script takes in addition to its source and its compiled code.
	cacheEntryBytes = 256
	// During a SCRIPT FLUSH, a router fetches no scripts from other routers, because it might get a flushed one back.
	// Normally a message announces the end of the flush. maxFlushTime is how long the router waits for that message,
	// whose sender may have died.
	maxFlushTime = 5 * time.Second
)
