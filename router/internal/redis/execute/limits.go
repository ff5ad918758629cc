package execute

import "github.com/miruvor/miruvor/shard/command"

const (
	// maxQueuedRuns is how often a transaction may run as a job and conflict before it falls back to locks. A job
	// needs far fewer runs if the competing writers respect its claim (X18).
	maxQueuedRuns = 8
	// minTimeLeftShare lets a transaction fall back from a job to locks only while more than 1/minTimeLeftShare of its
	// time is left. A later attempt would often end with an unknown outcome.
	minTimeLeftShare = 10
	// maxInFlight bounds the concurrent requests of a command that runs per key.
	maxInFlight = 256
	// maxCopiedBytes is how much a store may have to copy for the repeated edits of one request before a job is
	// preferred. A job reads, sends and replicates the string, which costs as much as many copies.
	maxCopiedBytes = command.MaxOutput / 4
	// minEditsForJob is the smallest number of edits for which a store could have to copy maxCopiedBytes, even with
	// strings of the maximum size.
	minEditsForJob = maxCopiedBytes / command.MaxValue
)
