package store

import (
	"time"

	"github.com/miruvor/miruvor/shard"
)

// For applier.go.
const (
	// maxQueuedBatches bounds the applier's queue. A few batches are enough to keep the applier busy. The rest waits
	// in the worker's applyQueue, where urgent jobs can go first.
	maxQueuedBatches = 4
)

// For applier_pause.go.
const (
	// The applier pauses a long op each time that the op has read pauseBatches*TurnBytes bytes of collection nodes.
	// That reading takes about 5 ms, so the extra commit of a pause costs comparatively little.
	pauseBatches = 2
	// maxPaused bounds the jobs that are paused at once, and so the memory of unfinished ops. At this limit, a slow
	// job runs without pausing.
	maxPaused = 2
)

// yieldPause is how long a worker does not yield to other goroutines after a slow yield (worker_yield.go). It is
// long, because the first yield after the pause may delay a heartbeat again.
const yieldPause = 30 * time.Second

// For applyqueue.go.
const (
	maxDeferredEntries = 64 // maxDeferredEntries bounds the committed entries that one follower may put off applying.
	// maxDeferredBytes bounds the size of the committed entries that all followers of one worker may put off
	// applying.
	maxDeferredBytes = 1 << 20
	// maxDeferredTicks bounds how long an entry waits in a follower's log before it is applied. That limits the age
	// of stale reads, and the writes that only the leader has applied. An entry that has already waited this long
	// when its commit becomes known is applied at once.
	maxDeferredTicks = shard.MaxAgeTicks
	// A follower defers applying its entries beyond the next tick only while they are below these limits. A larger
	// batch gains little by waiting, and would then delay the entries of the store's leaders.
	smallRunEntries, smallRunBytes = 16, 8 << 10

	// maxUrgentBytes is the largest batch of a leader's committed entries that may be applied ahead of the waiting
	// entries of followers.
	maxUrgentBytes = 256 << 10
)

// For clocks.go.
const (
	// minClocks is the number of stores' clocks that must be compared to tell which clock is wrong. With fewer
	// clocks, the result of the previous comparison stays in force.
	minClocks = 3
)

// For collection_fetch.go.
const (
	// maxFetchBytes bounds the nodes that a FetchNodes returns in addition to the requested node.
	maxFetchBytes = 4 << 20
)

// For collection_nodes.go.
const (
	// shortReadNodes is the most collection nodes that a read may load while it shares a batch with gets. It allows a
	// few paths from root to leaf in a large collection. A read that needs more nodes starts over, and is served
	// after the gets of its batch, like a page of a scan.
	shortReadNodes = 32
	// A long read lets other goroutines run each time it has loaded this many bytes of collection nodes.
	readYieldBytes = 256 << 10
)

// For cost.go.
const (
	// leastReportedWork is the least work, in bytes, that a response reports. Routers charge nothing for smaller
	// amounts, and omitting the figure keeps small responses short.
	leastReportedWork = 64 << 10
)

// For host_feed.go.
const (
	// shortPageBytes is the size of a page of changes when the store's memory for replies has no room for a full
	// page.
	shortPageBytes = 64 << 10
)

// For inbox.go.
const (
	// Bounds of an inbox.
	maxMessages     = 16 << 10
	maxMessageBytes = 64 << 20
	maxRequests     = 64 << 10
)

// For lifecycle_adopt.go.
const (
	// requestEveryTicks is the interval between two requests for a snapshot.
	requestEveryTicks = 4
)

// For journal_fetch.go and journal_send.go.
const (
	// journalOnlyTicks is how long a sealed replica asks the members in turn for journal entries only. After that
	// time, a member that lacks the entries may send a snapshot instead.
	journalOnlyTicks = 8 * requestEveryTicks
	// excerptBatches bounds the entries of one response, as a multiple of TurnBytes. maxQueuedExcerptBytes bounds the
	// fetched entries that wait for an applier.
	excerptBatches        = 4
	maxQueuedExcerptBytes = 8 << 20
	maxJournalRequests    = 1024
	holdJournalEveryTicks = 20
)

// For lifecycle_stop.go.
const (
	// These bound the unapplied log entries that a clean stop saves, per replica and in total. A replica whose
	// entries do not fit gets a new ID after a reboot.
	maxTailBytes  = 16 << 20
	maxTailsBytes = 64 << 20
)

// For logs.go.
const (
	// minRoomBytes is the free space in the log files below which a worker refuses new entries. It is twice the input
	// of one turn.
	minRoomBytes = 4 << 20
)

// For overload.go.
const (
	// maxQueuedWrites bounds the writes of one shard that wait to be put into a Raft entry.
	maxQueuedWrites = 16 << 10
	// maxReservedBytes bounds the requests that are admitted despite a full queue because they end a transaction
	// (see useReserve). It is enough for thousands of them.
	maxReservedBytes = 2 << 20
)

// For pages.go.
const (
	// Bounds of a page. maxPageRows also counts the expired records that were skipped.
	maxPageBytes   = 4 << 20
	maxPageRecords = 64 << 10
	maxPageRows    = 128 << 10
	// sizedPerPageByte applies to a scan that returns only the sizes of values. It bounds the bytes of values read,
	// as a multiple of the page's size limit.
	sizedPerPageByte = 16
)

// For problems.go.
const (
	// backpressureTicks is how long the log or the engine may hold writes back before the store reports a problem. A
	// shorter delay counts as a burst of load. The value is 10 s at the default tick.
	backpressureTicks = 200
)

// For quiesce.go.
const (
	// quiesceAfter is for how many ticks a leader is idle before its group quiesces.
	quiesceAfter   = 20
	heartbeatEvery = 2
	// statusTicks is the interval at which a replica publishes its progress. The store's reports, which read the
	// progress, are a second apart. A new leader or configuration is published at the next tick.
	statusTicks = 4
	// acknowledgedEveryTicks is the interval at which followers record how far their leaders have synced (R64). Under
	// load a leader announces that with every fifth heartbeat, so a shorter interval gains little.
	acknowledgedEveryTicks = 4
)

// For reader.go.
const (
	// maxReadBatch bounds one reader's batch, so that the other readers get work.
	maxReadBatch = 128
	// Gets of one space share an engine call. The first call is small, so that large values are sent
	// while the next ones are read.
	firstMultiGet   = 16
	largeValueBytes = 64 << 10
)

// For replies.go.
const (
	// freeReplyBytes is the size up to which a reply need not reserve memory. The limit on a router's calls bounds
	// the memory of such replies.
	freeReplyBytes = 1 << 10
	// smallReplyBytes is the most that one request may reserve in the pool for small replies.
	smallReplyBytes = 256 << 10
	// maxReservationWaitMs bounds how long a request waits to reserve memory for its reply. The wait is long enough
	// for a burst of some dozens of the largest replies to be sent. Waiting also slows down clients that repeat a
	// refused request at once; refusing them in a tight loop would use up the CPU.
	maxReservationWaitMs = 2000
	// reservationRetryMs is the pause before a router repeats a request that could not reserve memory for its reply.
	reservationRetryMs = 50
)

// For replies_reservation.go.
const (
	// recordOverhead is the memory of a record in a page or a Fetch, beside its key and value.
	recordOverhead = 160
	// reservationGrowth is the factor by which a read enlarges its reservation of reply memory when it starts over.
	// With this factor, all earlier attempts together cost a third of the last attempt.
	reservationGrowth = 4
	// opSizeLifetimeMs is how long the store remembers that an op needed a large reply. If the collection has shrunk,
	// the op queues with the large replies for at most this long.
	opSizeLifetimeMs = 10_000
)

// For scan_shards.go.
const (
	// maxOthers bounds the additional shards in one scan request, each of which needs an iterator. Routers stay below
	// this limit.
	maxOthers = 512
	// shardOverhead is the memory that each shard adds to a scan page which merges several shards.
	shardOverhead = 80
)

// For sessions.go.
const (
	// maxAhead bounds how far a write's first_sent field may be ahead of the leader's time, in ms. When a full
	// session table evicts a write, the shard stops applying unknown writes that were first sent no later than the
	// evicted write. A time far in the future would thus block new writes for long.
	maxAhead = 1000
)

// For snapshots.go.
const (
	// maxIncomingSnapshots bounds the snapshots that are received at once.
	maxIncomingSnapshots = 4
)

// For split_follow.go.
const (
	// maxReplayBytes bounds the parent's writes that one batch replays into the children of a split. The last record
	// of a batch may exceed the bound.
	maxReplayBytes = 1 << 20
)

// For txn_drain.go.
const (
	// A drain is a period in which a shard refuses to prepare transactions. Afterwards the shard accepts them for
	// restFactor times as long. So drains take at most one second in five.
	restFactor = 4
)

// For response_sync.go and response_unsynced.go.
const (
	// unsyncedSlots is the size of an applier's hash table of unsynced keys, 128 KiB. With 500 unsynced keys,
	// collisions make 3 % of the reads of other keys wait for a sync too.
	unsyncedSlots = 16 << 10
	// maxBackgroundWaitMs bounds how long the response to a TxnFinish waits for a sync that happens anyway, before it
	// triggers a sync itself. The value is above defaultSyncEvery, and far below the age at which a transaction
	// counts as abandoned (X9).
	maxBackgroundWaitMs = 250
	// maxGather bounds how long a sync is put off so that it also covers the writes that are already proposed. It is
	// about two syncs of a fast disk.
	maxGather = 2 * time.Millisecond
)

// For worker.go.
const (
	// maxPasses bounds how often a worker collects Raft's output in one turn. A turn needs several passes, because
	// Raft sends messages to itself. A pass collects entries and the replies that acknowledge them (Outbox.Replies).
	// Once the entries are persisted, releaseReplies passes those replies to the replica. The replica may then commit
	// the entries, which is output for the next pass. A third pass is rare.
	maxPasses = 4
	// checkTicks is the interval at which a worker checks its files.
	checkTicks = 100
)

// For room_rebuild.go.
const (
	// shortageReportedMs is how long a lack of disk space is reported after the last offer of a snapshot. It is well
	// above the pause between two offers.
	shortageReportedMs = 60_000
	// shortageRetryMs is the time after which a snapshot that did not fit the disk is tried again, in case it is
	// smaller than estimated.
	shortageRetryMs = 600_000
	// A snapshot may be larger than its estimated size by the fraction 1/snapshotErrorParts.
	snapshotErrorParts = 4
)

// For room.go.
const (
	// roomReviewTicks is how long a follower that is short of disk space may lag before it is offered a snapshot.
	roomReviewTicks = 100
	// maxScarceSnapshotBytes is the size of the largest shard whose snapshot is offered to a follower that is short
	// of disk space. It is about what fits into the space that a store keeps free on a large disk.
	maxScarceSnapshotBytes = 512 << 20
)

// For spill.go and spiller.go.
const (
	// spillBlocksPerRead is how many blocks of spilled entries a follower gets per round trip. A block has TurnBytes
	// bytes, so the append message is as large as an entry of the maximum size. That sustains the default transfer
	// rate for round trips of up to 15 ms.
	spillBlocksPerRead = 4
	// spillReviewTicks is the interval at which a worker looks at the spills of all its replicas.
	spillReviewTicks = 20
	// A spill may grow to spillLimitPerShardByte times the stored size of its shard. The factor allows for the stored
	// data being compressed, whereas a snapshot is not. There is a minimum, because the size of a small shard is only
	// a rough estimate.
	spillLimitPerShardByte = 2
	minSpillLimitBytes     = 64 << 20
)

// For damage_rebuild.go and snapshots.go.
const (
	// rebuildRequestTicks is how long a frozen replica asks for a snapshot before it goes on with its old copy.
	rebuildRequestTicks = 40
	// maxRepairPauseTicks bounds the pause between two attempts to rebuild a suspended replica.
	maxRepairPauseTicks = 200
	// minFrozenEntries is how far a frozen replica's log may be ahead of its state, whatever the size of the entries.
	minFrozenEntries = 8
	// maxSnapshotPauseTicks bounds the pause after a failed snapshot, unless the failed transfer itself took longer.
	maxSnapshotPauseTicks = 100
)

// For eviction.go and eviction_recency.go.
const (
	// cacheLeaseMs is how long a store keeps the eviction state of a cache after the cache's last Evict request.
	// Routers send such a request every few seconds.
	cacheLeaseMs = 60_000
	// evictionTicks is the interval at which a worker drops the state that has outlived cacheLeaseMs.
	evictionTicks = 200
	// maxTrackedNamespaces bounds the cache namespaces that a store tracks, and the namespaces for which a leader
	// counts evicted and expired keys. It is above the number of namespaces that a cluster can have.
	maxTrackedNamespaces = 4096
)
