package eval

import "time"

// Limits on jobs. The limits on their keys are in package optimistic, and those on the interpreter in package script.
const (
	// maxJobReplyBytes bounds the responses to one command of a job, and also all replies that the job holds.
	maxJobReplyBytes = 64 << 20
	// freeJobBytes is how much a job may hold without a charge to the memory budget. A connection has at
	// most 1,024 jobs in flight, so it holds at most 1 MiB without a charge.
	freeJobBytes = 1 << 10
	// paceBytes is how much work a composed command does before it lets other jobs use the CPU.
	paceBytes = 64 << 10
	// opBytes is the fixed cost of one request when Job.Pace measures work in bytes. The size of the response is
	// added to it.
	opBytes = 4 << 10
)

// Limits and settings for calls of scripts.
const (
	// maxScratchBytes is the largest reply buffer with which a callScratch returns to its pool.
	maxScratchBytes = 4 << 10
	// maxScratchResponses is the largest slice of responses that a callScratch keeps for the next command.
	maxScratchResponses = 256
	// trustedRuns is how many runs of a script must have written in a row before the router expects the next run to
	// write (X23). A wrong expectation costs a Raft log entry, and a right one saves a round of reads.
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
	// maxFlushTime bounds how long a router fetches no scripts from other routers after a SCRIPT FLUSH has begun. It
	// matters only if the end of the flush never arrives, for example because the router that began it has died.
	maxFlushTime = 5 * time.Second
)
