package store

import (
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard"
)

// Limits on applying committed entries (applier.go).
const (
	// maxQueuedBatches is the capacity of the applier's queue, in engine batches. A few batches are enough to keep
	// the applier busy. Further entries wait in the worker's applyQueue, where leaders' entries can overtake those of
	// followers.
	maxQueuedBatches = 4
)

// Limits on pausing a slow shard to apply the entries of others (applier_pause.go).
const (
	// pauseBatches sets how often the applier pauses a long op to serve other shards. It pauses each time the op has
	// read pauseBatches*TurnBytes bytes of its collection, which is about every 5 ms. Each pause may need an extra
	// engine commit, which is cheap in comparison.
	pauseBatches = 2
	// pauseInterval is the same for work that cannot be counted in bytes, such as passing deleted keys.
	pauseInterval = 5 * time.Millisecond
	// maxPaused is the most ops that one applier may have paused at the same time. It bounds the memory of these
	// unfinished ops. At the limit, the next slow op runs without a pause.
	maxPaused = 2
	// joinPauseInterval is how often an applier serves its other shards while it waits to begin a [join].
	joinPauseInterval = 2 * time.Millisecond
)

// A worker yields the CPU before each turn, so that more requests can arrive (worker_yield.go). In an overloaded
// process, a yield can be slow enough to delay Raft heartbeats. yieldPause is how long the worker stops yielding
// after a slow yield. The pause is long, because the next yield may be slow too.
const yieldPause = 30 * time.Second

// Limits on the committed entries that wait to be applied (applyqueue.go).
const (
	// A follower defers applying committed entries, because applying them together is cheaper. maxDeferredEntries is
	// the most entries that one follower may defer.
	maxDeferredEntries = 64
	// maxDeferredBytes bounds the size of the committed entries that all followers of one worker may put off
	// applying.
	maxDeferredBytes = 1 << 20
	// maxDeferredTicks is how long a follower may put off applying a committed entry, counted from the entry's
	// arrival in the log. The limit keeps followers recent enough for stale reads. It also limits how long the leader
	// is the only replica that has applied a write.
	maxDeferredTicks = shard.MaxAgeTicks
	// Only a run below both of these limits may wait longer than one tick. Letting a larger run grow would save little,
	// and applying it would delay the shards that this store leads.
	smallRunEntries, smallRunBytes = 16, 8 << 10

	// maxUrgentBytes is the largest batch of a leader's committed entries that may be applied ahead of the waiting
	// entries of followers.
	maxUrgentBytes = 256 << 10
)

// Limits on resetting a shard's time (time_reset.go).
const (
	// resetAllowedMs is how long the placement driver's instruction holds. It is repeated each second while it is wanted.
	resetAllowedMs = 3000
)

// Limits on sending parts of a collection to a router (collection_fetch.go).
const (
	// maxFetchBytes limits the extra data in one FetchNodes response. A large collection is stored in parts. When a
	// router fetches one part, the store adds the parts that the router will need next.
	maxFetchBytes = 4 << 20
)

// Limits on reading a collection (collection_nodes.go).
const (
	// shortReadNodes is how many nodes a read may load and still count as short. That is enough for a few paths from
	// root to leaf. Beyond this limit, the read is aborted and requeued, so that waiting gets can run first.
	shortReadNodes = 32
	// readYieldBytes is how much of a collection a long read loads before it lets other goroutines run.
	readYieldBytes = 256 << 10
)

// Limits on counting work (cost.go, cost_meter.go).
const (
	// A request with less extra work than leastCountedWork is small. It writes no shared sum, and its response stays short.
	leastCountedWork = work.Request
	// The work of a namespace is averaged over about workAverageSeconds, as the placement driver does for shards. It is
	// forgotten below leastReportedRate request units per second, which is what a single counted request adds.
	workAverageSeconds = 10.0
	leastReportedRate  = 1 / workAverageSeconds
)

// Limits on reading changes for watches (host_feed.go).
const (
	// shortPageBytes is the reduced size limit of a response to a watch. It applies when the store's memory for
	// replies has no room for a full page of changes.
	shortPageBytes = 64 << 10
)

// Limits on a worker's queued input (inbox.go).
const (
	maxMessages     = 16 << 10
	maxMessageBytes = 64 << 20
	maxRequests     = 64 << 10
)

// Timing of a sealed replica's requests for missing data (lifecycle_adopt.go).
const (
	// requestEveryTicks is the interval at which a replica repeats its request for a snapshot or for missing entries.
	requestEveryTicks = 4
)

// Limits on fetching entries from another store's journal (journal_fetch.go, journal_send.go).
const (
	// journalOnlyTicks is how long a sealed replica asks for journal entries without accepting a snapshot. After that
	// time, a member that lacks the entries may send a snapshot instead.
	journalOnlyTicks = 8 * requestEveryTicks
	// excerptBatches bounds the size of an excerpt (one response with journal entries), as a multiple of TurnBytes.
	// maxQueuedExcerptBytes bounds the fetched entries that wait for an applier.
	excerptBatches        = 4
	maxQueuedExcerptBytes = 8 << 20
	maxJournalRequests    = 1024
	holdJournalEveryTicks = 20
)

// Limits on what a clean stop saves (lifecycle_stop.go).
const (
	// A clean stop saves each replica's tail in the database. maxTailBytes limits one tail, and maxTailsBytes limits
	// all tails of the store. A tail that does not fit is not saved. If a reboot then wipes the log from memory, the
	// replica must rejoin with a new ID. A seal saves the first maxTailBytes of a tail.
	maxTailBytes  = 16 << 20
	maxTailsBytes = 64 << 20
)

// Limits on the Raft log files (logs.go).
const (
	// A worker refuses new entries when its log files have less than minRoomBytes of free space. The value leaves
	// room for the entries of two turns.
	minRoomBytes = 4 << 20
)

// Limits above which an overloaded store refuses requests (overload.go).
const (
	// maxQueuedWrites bounds the writes of one shard that wait to be put into a Raft entry.
	maxQueuedWrites = 16 << 10
	// A tenant is modest while its unanswered requests take less than 1/modestShare of Config.MaxShardBytes. Only modest
	// tenants may use the last 1/headroomShare of Config.MaxInFlightBytes, or exceed a shard's limit by as much.
	modestShare, headroomShare = 64, 8
	// tenantSlots is the number of counters that tenants share by their sums.
	tenantSlots = 1024
	// maxReservedBytes is the size of a reserve for requests that end a transaction. Such requests use the reserve
	// when a queue is full (see useReserve). It is enough for thousands of them.
	maxReservedBytes = 2 << 20
	// maxRenewalBytes is the size up to which the renewal of a lease may pass other requests.
	maxRenewalBytes = 16 << 10
	// minRenewalWaitMs is how long a renewal must have waited in vain to count as an interruption of its shard's leases.
	minRenewalWaitMs = 250
)

// Limits on one page of a scan (pages.go).
const (
	// These bound one page of a scan. maxPageRecords counts the records returned, whereas maxPageRows also counts the
	// expired records that were skipped.
	maxPageBytes   = 4 << 20
	maxPageRecords = 64 << 10
	maxPageRows    = 128 << 10
	// maxPageMs ends a page that is slow, as it is among many deleted keys. The scan continues behind them.
	maxPageMs = 200
	// A scan can ask for only the sizes of values, but the store must still read each value. To bound that work, a
	// value of n bytes uses up n/sizedPerPageByte bytes of the page's size limit.
	sizedPerPageByte = 16
)

// Thresholds for reporting a health problem (problems.go).
const (
	// backpressureTicks is how long the log or the engine may hold writes back before the store reports a problem. A
	// shorter delay counts as a burst of load. The value is 10 s at the default tick.
	backpressureTicks = 200
)

// Timing of idle Raft groups, heartbeats and status updates (quiesce.go).
const (
	// quiesceAfter is the default number of ticks that a leader must be idle before its group quiesces.
	quiesceAfter   = 20
	heartbeatEvery = 2
	// statusTicks is the interval at which a replica publishes its Raft status for other goroutines. That is often
	// enough, because the store reports to the placement driver only once a second. A change of leader or
	// configuration is published sooner, at the next tick.
	statusTicks = 4
	// idleSizeAgeMs is how long reports reuse the [sizeEstimate] of a quiesced replica.
	idleSizeAgeMs = 10_000
	// acknowledgedEveryTicks is the interval at which replicas save the index that heartbeats announce (R64). A shorter
	// interval would gain little: under load, only every fifth heartbeat brings a new index.
	acknowledgedEveryTicks = 4
)

// Limits on batching reads (reader.go).
const (
	// maxReadBatch bounds one reader's batch, so that the other readers get work.
	maxReadBatch = 128
	// A reader goroutine serves several gets with one engine call. Large values need small calls, so that some values
	// can be sent while the rest are read. So the first call reads at most firstMultiGet keys. A later call may read
	// maxReadBatch keys, unless the previous call's values averaged more than largeValueBytes.
	firstMultiGet   = 16
	largeValueBytes = 64 << 10
)

// Limits on the turns of reads (reader_queue.go).
const (
	// A page is small if it may have at most smallPageRecords records, or at most shortPageBytes.
	smallPageRecords = 256
	// sparePages is how many pages of a lane may run beyond its limit, each for a tenant that has no other page running.
	sparePages = 3
	// maxPassingPages is how many small pages may start ahead of a waiting large one.
	maxPassingPages = 16
	// sharedReadsMs is how long after a tenant's last request the others' pages leave a core free.
	sharedReadsMs = 60_000
	// A store with one core gets a [spareProcessor] after spareAfterTicks with pages, until spareForTicks without.
	spareAfterTicks, spareForTicks = 2, 40
)

// Limits on the memory for replies (replies.go).
const (
	// freeReplyBytes is the size up to which a reply need not reserve memory. The total memory of such replies is
	// still bounded, because each router may have only a limited number of calls in flight.
	freeReplyBytes = 1 << 10
	// smallReplyBytes is the most that one request may reserve in the pool for small replies.
	smallReplyBytes = 256 << 10
	// A tenant with fewer than fewWaitingReplies requests in the queue for memory is not refused because others fill that.
	fewWaitingReplies = 16
	// heldReplyMs is how long the reply of a long read waits for the request for its next part.
	heldReplyMs = 3000
	// maxReservationWaitMs is how long a request may wait for memory for its reply before it is refused. In this
	// time, the store can send a few dozen replies of the maximum size. The wait also slows down clients that retry
	// without a pause, which would otherwise use up the CPU.
	maxReservationWaitMs = 2000
	// reservationRetryMs is the pause before a router repeats a request that could not reserve memory for its reply.
	reservationRetryMs = 50
)

// Constants for estimating the memory that a reply needs (replies_reservation.go).
const (
	// recordOverhead is the memory that each record takes in the reply to a scan or a multi-key read, in addition to
	// its key and value.
	recordOverhead = 160
	// reservationGrowth is the factor by which a read enlarges its reservation when it runs out of reserved memory
	// and starts over. With a factor of 4, the failed attempts add at most a third (1/4 + 1/16 + ...) to the cost of
	// the final attempt.
	reservationGrowth = 4
	// opSizeLifetimeMs is how long the store remembers the memory that a large op has needed. During that time, a
	// repeat of the op reserves that much memory up front, even if the collection has shrunk.
	opSizeLifetimeMs = 10_000
)

// Limits on a scan page that covers several shards (scan_shards.go).
const (
	// maxOthers bounds the additional shards in one scan request, each of which needs an iterator. Routers stay below
	// this limit.
	maxOthers = 512
	// shardOverhead is the memory that each shard adds to a scan page which merges several shards.
	shardOverhead = 80
)

// Limits on the timestamps of clients' writes (sessions.go).
const (
	// Each write carries the time at which it was first sent. maxAhead is how far that time may be ahead of the
	// leader's clock, in ms.
	//
	// The limit protects the detection of retries. A shard remembers recent writes, but forgets some when it runs out
	// of room. After forgetting a write with time T, it rejects all unknown writes with times up to T, since they
	// might be retries. If T were far in the future, the shard would reject new writes for a long time.
	maxAhead = 1000
)

// Limits on receiving snapshots (snapshots.go).
const (
	// maxIncomingSnapshots bounds the snapshots that are received at once.
	maxIncomingSnapshots = 4
)

// Limits on replaying a shard's recent writes during a split (split_follow.go).
const (
	// During a split, the parent shard keeps taking writes, which are later replayed into the children.
	// maxReplayBytes limits how much is replayed in one engine batch. The batch's last record may exceed the limit.
	maxReplayBytes = 1 << 20
)

// Limits on draining a shard's transactions before a split or a backup (txn_drain.go).
const (
	// During a drain, a shard refuses to prepare new transactions, so that the open ones can finish. After a drain of
	// length T, the next drain must wait for restFactor*T. Drains thus take at most a fifth of the time.
	restFactor = 4
)

// Limits on holding responses until their writes are synced (response_sync.go, response_unsynced.go).
const (
	// Under SyncAlways, a read waits for a sync if its key has an unsynced write. Each applier tracks such keys in a
	// hash table with unsyncedSlots slots of 8 bytes. With 500 keys in the table, collisions make 3 % of other reads
	// wait needlessly.
	unsyncedSlots = 16 << 10
	// maxBackgroundWaitMs is how long the store may put off the sync for a background TxnFinish, for which no client
	// waits. The value is above defaultSyncEvery, so the periodic sync usually makes an extra sync needless. It is
	// far below the age at which a transaction counts as abandoned (X9).
	maxBackgroundWaitMs = 250
	// maxGather bounds how long a sync waits for writes that are already proposed, in order to cover them too. It is
	// about the time that a fast disk takes for two syncs.
	maxGather = 2 * time.Millisecond
)

// Limits and intervals of a worker's loop (worker.go).
const (
	// maxPasses bounds how often a worker collects Raft's output in one turn. Handling the output can produce more
	// output. For example, the first pass persists new entries, and tells Raft so. Raft may then commit the entries,
	// and a second pass collects them. A third pass is rare.
	maxPasses = 4
	// checkTicks is the interval at which a worker looks for missing Raft log files and corrupt engine files, and
	// refreshes its list of peer stores.
	checkTicks = 100
)

// Limits for snapshots that do not fit on the disk (room_rebuild.go).
const (
	// shortageReportedMs is how long a store keeps reporting that its disk has no room for a snapshot. The time
	// counts from the sender's last try. Senders retry much more often than this, so the report lasts as long as they
	// keep trying.
	shortageReportedMs = 60_000
	// If an incoming snapshot has filled the disk, the store refuses to receive it again until enough space seems to
	// be free. That estimate may be wrong, so after shortageRetryMs the store allows another try anyway.
	shortageRetryMs = 600_000
	// snapshotErrorParts allows for the error in a snapshot's estimated size. When a store checks whether the
	// snapshot fits on its disk, it adds size/snapshotErrorParts to the estimate.
	snapshotErrorParts = 4
)

// Limits for followers whose disks are almost full (room.go).
const (
	// A follower with an almost full disk drops new entries, including deletions that would free space. It must catch
	// up through a snapshot instead. roomReviewTicks is the interval at which a leader looks for such followers. A
	// follower is offered a snapshot once it is at least one interval behind.
	roomReviewTicks = 100
	// maxScarceSnapshotBytes is the largest shard size at which a leader arranges a snapshot for a follower with an
	// almost full disk. A larger snapshot would not fit, because a store keeps only about this much free, even on a
	// large disk.
	maxScarceSnapshotBytes = 512 << 20
)

// Limits on spilled entries (spill.go, spiller.go).
const (
	// spillBlocksPerRead is how many blocks of spilled entries a follower gets per round trip. With the default block
	// size (TurnBytes), that makes 1 MiB, about as much as the largest single entry. This is enough to sustain the
	// default transfer rate if a round trip takes up to 15 ms.
	spillBlocksPerRead = 4
	// spillReviewTicks is the interval at which a worker frees the spilled entries that are no longer needed, or take
	// too much space.
	spillReviewTicks = 20
	// A spill may grow to spillLimitPerShardByte times its shard's size on disk. Beyond that, sending a snapshot is
	// cheaper. The factor is above 1 because data on disk is compressed, whereas a snapshot is not. The limit is at
	// least minSpillLimitBytes, because the size of a small shard is only a rough estimate.
	spillLimitPerShardByte = 2
	minSpillLimitBytes     = 64 << 20
)

// Limits on rebuilding a replica and on retrying snapshots (damage_rebuild.go, snapshots.go).
const (
	// rebuildRequestTicks is how long a frozen replica keeps asking for a snapshot. If none arrives, the replica
	// restarts with its old data.
	rebuildRequestTicks = 40
	// maxRepairPauseTicks bounds the pause between two attempts to rebuild a suspended replica.
	maxRepairPauseTicks = 200
	// minFrozenEntries is how many unapplied entries a frozen replica always accepts, however large they are. It
	// accepts more only while its log fits its share of memory.
	minFrozenEntries = 8
	// The pause before resending a snapshot doubles with each failure. It grows up to maxSnapshotPauseTicks or the
	// duration of the failed transfer, whichever is longer.
	maxSnapshotPauseTicks = 100
)

// Limits on evicting keys (eviction.go, eviction_recency.go).
const (
	// cacheLeaseMs is how long a store keeps a namespace's eviction state after the last request that named it as
	// a cache. Routers send such a request every 10 s.
	cacheLeaseMs = 60_000
	// evictionTicks is the interval at which a worker drops the eviction state of namespaces that have had no Evict
	// request for cacheLeaseMs.
	evictionTicks = 200
	// maxTrackedNamespaces limits how many namespaces get statistics: their work, the times of their keys' last use, and
	// counts of evicted and expired keys. A cluster cannot have this many namespaces.
	maxTrackedNamespaces = 4096
)

// A transaction in pieces may take piecedMemoryFactor times Config.MaxInFlightBytes, which is an eighth of --memory.
// So may the parts of wide transactions together. The engine's batch and the memtable hold further copies of what it writes.
const piecedMemoryFactor = 2

// These limits concern the entries that a majority has not synced yet (R93).
const (
	// maxUnsettledRuns bounds a leader's list of them. Further runs join the last one, and so seem older than they are.
	maxUnsettledRuns = 64
	// maxUnhastenedMs is how long an entry for which no client waits is left to the followers' periodic syncs.
	maxUnhastenedMs = 500
)
