package eval

import (
	"time"

	"github.com/miruvor/miruvor/shard/collection"
)

// Limits on jobs. The limits on their keys are in package optimistic, and those on the interpreter in package script.
const (
	// maxJobReplyBytes is the limit for each of two sizes:
	//   - All replies that one job keeps in memory for its client.
	//   - The data that any single command of the job reads.
	maxJobReplyBytes = 64 << 20
	// In a large job, collection.MaxLargeReply bounds one command, and maxLargeJobBytes all that the job holds. A
	// command such as DUMP or ZUNIONSTORE holds several copies of its data.
	maxLargeJobBytes = 4 * collection.MaxLargeReply
	// freeJobBytes is how much memory a job may use without reserving it in the memory budget. A connection has at
	// most 1,024 jobs in flight, so at most 1 MiB per connection goes uncounted.
	freeJobBytes = 1 << 10
	// paceBytes is how many bytes a long command, such as SORT, may process before it lets other jobs use the CPU.
	paceBytes = 64 << 10
	// opBytes is the fixed CPU cost of one request, expressed as a number of bytes processed. Job.Pace adds up these
	// costs and the sizes of the responses, to decide when a job should let other jobs run.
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
	// trustedRuns is how many consecutive runs of a script must write before the router expects the next run to write
	// too (X23). The reads of such a run skip the Raft read round, because its commit will verify them. A wrong
	// prediction costs an extra Raft log entry to verify the reads.
	trustedRuns = 8
	// killAfter is the minimum time that a script must have been running for SCRIPT KILL to affect it. So SCRIPT KILL
	// stops a stuck script, but spares quick scripts that happen to be running too.
	killAfter = 100 * time.Millisecond
)

// Limits on the libraries of one namespace. Their sources together are one value.
const (
	maxLibraries = 128
	// maxCatalogBytes bounds the sources and the compiled code. The script cache of a router with 768 MiB holds as much.
	maxCatalogBytes = 8 << 20
)

// Sizes and limits of the script cache.
const (
	// shaLength is the length of a script's name, which is the SHA-1 of its source in hexadecimal.
	shaLength = 40
	// cacheEntryBytes is roughly what a cached script takes in addition to its source and its compiled code.
	cacheEntryBytes = 256
	// maxFlushTime is the longest time that a router waits for the message that ends a SCRIPT FLUSH. The message may
	// never come, because its sender may have crashed. While waiting, the router fetches no scripts from other
	// routers, which might not have flushed yet.
	maxFlushTime = 5 * time.Second
)
