package command

// For collection.go.
const (
	// MaxReclaim bounds both the garbage records that one Reclaim names and the nodes that it deletes (C8).
	MaxReclaim = 256
	// maxReclaimBytes bounds the total size of the keys in a Reclaim command. Package keys defines their layout.
	maxReclaimBytes = 32 * MaxReclaim
)

// For command.go.
const (
	// Limits of one command, checked before it is proposed. They are part of the entry format:
	// changing one needs a new format, or replicas of two versions would diverge.
	MaxKey   = 4 << 10
	MaxValue = 4 << 20
	// MaxNumber bounds the text that IncrementFloat adds.
	MaxNumber = 1 << 10
	// MaxBatch and MaxBatchBytes bound the writes of a Batch, and the parts of a Txn.
	MaxBatch      = 1024
	MaxBatchBytes = 8 << 20
	// MaxTxnReturned bounds the value bytes that a Txn returns.
	MaxTxnReturned = 8 << 20
	// MaxOutput bounds the sum of the value bytes that a Batch or Txn writes and the work of its ops (C11). It also
	// applies to a whole log entry. Once an entry reaches the limit, those of its remaining commands for which
	// MayAmplify is true are refused and must be retried.
	MaxOutput = 128 << 20
	// MaxOutcome bounds the outcome that a session keeps for a retry (T4, C12).
	MaxOutcome = 64 << 10
	// MaxDeletes bounds what one DeleteRange removes.
	MaxDeletes = 1024
	// MaxTime bounds times and durations, in ms, so that sums do not overflow.
	MaxTime = 1 << 62
	// MaxCommands and MaxEntryBytes are the limits of one log entry. An entry takes no more commands once it reaches
	// either limit. A command that is larger than MaxEntryBytes gets an entry of its own.
	MaxCommands   = 1024
	MaxEntryBytes = 1 << 20
)

// For split.go.
const (
	// maxSplitBytes bounds the description of a split in a Mark or an EndShard.
	maxSplitBytes = 64 << 10
)

// For txn_steps.go.
const (
	// These are the limits of transactions over shards. They are part of the entry format.
	//
	// MaxTxnOps bounds the comparisons and operations of a LargeTxn, or of one shard's part of a transaction (X16).
	MaxTxnOps = 65536
	// MaxTxnKeys bounds the distinct keys of a transaction, and thus also the number of its shards. Routers check it.
	MaxTxnKeys = 16384
	// MaxWideOps replaces MaxTxnOps and MaxTxnKeys for a LargeTxn, from level.WideTxns on (X30).
	MaxWideOps = 160 << 10
	// MaxWideWork replaces MaxOutput for a LargeTxn that compares a range. It allows 10,000 changes of a long list.
	MaxWideWork = 2 * MaxOutput
	// MaxRangeRecords bounds the records in all ranges that a LargeTxn compares.
	MaxRangeRecords = 256 << 10
	// MaxTxnRead bounds the value bytes that one branch of a transaction reads, and thus how long the branch occupies
	// an applier. A plain Txn has too few operations to exceed this limit.
	MaxTxnRead uint64 = MaxBatch * MaxValue
	// MaxForget bounds the decisions that one TxnForget deletes.
	MaxForget = 4096
	// MaxOthersBytes bounds Others.Results.
	MaxOthersBytes = 64 << 10
	// MaxTxnAhead bounds how far the deadline of a transaction (Attempt.Limit) may be ahead of a leader's clock, in
	// ms (X1).
	MaxTxnAhead = 30_000
)

// For feed.go.
const (
	// MaxTrim bounds the records that one FeedTrim deletes.
	MaxTrim = 4096
)

const (
	// MaxModeNote bounds Mode.Note. It is small because the note is written again with each batch that is applied.
	MaxModeNote = 512
	// maxVersionFloor bounds the version that SetMode may ask for, so that later versions cannot overflow.
	maxVersionFloor = 1 << 62
)
