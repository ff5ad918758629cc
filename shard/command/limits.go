package command

// These limits apply to the deletion of data that collections no longer use (collection.go).
const (
	// MaxReclaim limits one Reclaim command (C8). That command works through stored lists of B+tree nodes that
	// collections no longer use, and deletes the nodes. Both the number of lists and the total number of deleted
	// nodes are limited to MaxReclaim.
	MaxReclaim = 256
	// maxReclaimBytes limits the size of Command.Value in a Reclaim command, which deletes unused B+tree nodes. The
	// shard stores lists of such nodes. Command.Value holds the keys of up to MaxReclaim lists.
	maxReclaimBytes = 32 * MaxReclaim
)

// These limits apply to commands and log entries in general (command.go).
const (
	// MaxKey and MaxValue are the maximum sizes of a key and a value, in bytes. They are checked before a command is
	// proposed. Changing any limit on commands needs a new log entry format. Otherwise replicas that run different
	// releases would diverge.
	MaxKey   = 4 << 10
	MaxValue = 4 << 20
	// MaxNumber bounds the length in bytes of the decimal number in an IncrementFloat command.
	MaxNumber = 1 << 10
	// MaxBatch and MaxBatchBytes bound the number and the total size of the writes in a Batch, or of the comparisons
	// and operations in a Txn.
	MaxBatch      = 1024
	MaxBatchBytes = 8 << 20
	// MaxTxnReturned bounds the value bytes that a Txn returns.
	MaxTxnReturned = 8 << 20
	// MaxOutput limits the cost of one Batch or Txn, in bytes. The cost is the size of the written values, plus the
	// work done by ops on collections (C11).
	//
	// The same limit applies to the total cost of a log entry. Once that is reached, the entry's remaining commands
	// are refused if they could be expensive (Command.MayAmplify). They must be retried in a later entry.
	MaxOutput = 128 << 20
	// MaxOutcome bounds the outcome that a session keeps for a retry (T4, C12).
	MaxOutcome = 64 << 10
	// MaxDeletes is the largest number of keys that one DeleteRange command removes.
	MaxDeletes = 1024
	// MaxTime bounds times and durations, in ms, so that sums do not overflow.
	MaxTime = 1 << 62
	// MaxCommands and MaxEntryBytes are the limits of one log entry. An entry takes no more commands once it reaches
	// either limit. A command that is larger than MaxEntryBytes gets an entry of its own.
	MaxCommands   = 1024
	MaxEntryBytes = 1 << 20
)

// This limit applies to the commands that split a shard (split.go).
const (
	// maxSplitBytes bounds the encoded description of a shard split, which the commands Mark and EndShard carry.
	maxSplitBytes = 64 << 10
)

// These limits apply to the transaction commands in txn_steps.go.
const (
	// MaxTxnOps bounds the comparisons and operations of a transaction that is not wide (X16). Changing any limit in
	// this block needs a new log entry format.
	MaxTxnOps = 65536
	// MaxTxnKeys bounds the distinct keys of a transaction, and thus also the number of its shards. Routers check it.
	MaxTxnKeys = 16384
	// MaxWideOps bounds the operations and the keys of a wide transaction (X30).
	MaxWideOps = 160 << 10
	// MaxPartOps bounds the comparisons and operations of any transaction in one shard (X50).
	// It has room to compare the key of each of MaxWideOps writes.
	MaxPartOps = 2 * MaxWideOps
	// MaxWideWork is how many bytes a transaction may process in a shard in which it compares a range. Other transactions
	// have the lower limit MaxOutput. To give a sense of scale, 10,000 changes to a long Redis list fit within MaxWideWork.
	MaxWideWork = 2 * MaxOutput
	// MaxRangeRecords limits the records that the ranges of one command hold together. For a CompareCount it includes
	// the expired ones that are still stored (X39).
	MaxRangeRecords = 256 << 10
	// MaxRanges limits the CompareCount comparisons of one command.
	MaxRanges = 4096
	// MaxBound is the size of the longest bound of a CompareCount. A zero byte behind a key gives the next key.
	MaxBound = MaxKey + 1
	// MaxTxnRead limits the total size of the values that one branch of a transaction reads. This bounds the time
	// needed to apply the branch. A plain Txn has too few operations to exceed the limit.
	MaxTxnRead uint64 = MaxBatch * MaxValue
	// MaxForget is the maximum number of finished transactions that one TxnForget command cleans up.
	MaxForget = 4096
	// MaxOthersBytes limits the size of Others.Results. That field carries the results of a multi-shard transaction
	// to the shard that decides the commit. The shard stores them to answer retries.
	MaxOthersBytes = 64 << 10
	// MaxTxnAhead bounds how far the deadline of a transaction (Attempt.Limit) may be ahead of a leader's clock, in
	// ms (X1).
	MaxTxnAhead = 30_000
)

// These limits apply to a transaction in pieces, which also has at most MaxPartOps operations (txn_pieces.go).
const (
	// MaxPiecedBytes bounds its encoding. It holds 64 MiB of values with the keys and framing of their operations.
	MaxPiecedBytes = 88 << 20
	// MaxPiecedWork takes the place of MaxOutput. It allows for 100,000 pushes of short elements, each of which
	// decodes a leaf with hundreds of them.
	MaxPiecedWork = 3 << 30
	// maxPieces is far more than pieces of MaxEntryBytes need, because tests send tiny ones.
	maxPieces = 1 << 20
)

// This limit applies to a shard's change history (feed.go).
const (
	// MaxTrim is the most records that one FeedTrim command deletes from a shard's change history.
	MaxTrim = 4096
)

const (
	// MaxModeNote bounds the bytes of Mode.Note, which holds a standby cluster's replication progress. The limit is
	// small because the shard writes the note again with each batch that it applies.
	MaxModeNote = 512
	// maxVersionFloor is the highest value to which a SetMode command may raise a shard's counter of write versions.
	// It keeps the versions of later writes from overflowing.
	maxVersionFloor = 1 << 62
)
