package execute

import (
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

const (
	// maxQueuedRuns is how many times a transaction is tried as a job. If every run conflicts, the transaction takes
	// locks instead. A job normally needs far fewer runs, because its claim holds back the competing writers (X18).
	maxQueuedRuns = 8
	// A transaction that was refused as a job with BUSY may be retried directly on the stores. That retry is skipped
	// unless more than 1/minTimeLeftShare of the request timeout remains. With less time, it would often time out and
	// leave the outcome unknown.
	minTimeLeftShare = 10
	// maxLongReads is how often a long read starts. It starts again if the shard changes its leader between two parts.
	maxLongReads = 3
	// maxLocatedBytes bounds the encoded matches of an LREM outside a job. Each takes two bytes or more, and may need
	// two nodes, so further ones could make every replica work up to the limit of an op in vain.
	maxLocatedBytes = collection.MaxNodes / 2
	// A store copies a whole string for each edit, such as a SETBIT. If one request would copy more than
	// maxCopiedBytes in total, it should run as a job instead. The threshold is high because a job is expensive too:
	// it must read the string, and may conflict.
	maxCopiedBytes = command.MaxOutput / 4
	// A request with fewer than minEditsForJob string edits, such as SETRANGE, is cheap enough for a store, and needs
	// no job. The store copies the string for each edit. But so few copies total less than maxCopiedBytes, even for
	// the largest string.
	minEditsForJob = maxCopiedBytes / command.MaxValue
)

// Limits for the runs of a pipeline that span shards (X28).
const (
	// maxRunAborts is how many attempts of a run may meet a lock before it goes shard by shard.
	maxRunAborts = 6
	// maxReadsByShard is the longest run that goes shard by shard if its keys have changed while it read them.
	maxReadsByShard = 32
	// guessedAnswerBytes stands for the size of an answer in a client's first run.
	guessedAnswerBytes = 64
)
