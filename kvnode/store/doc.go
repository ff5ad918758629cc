// Package store hosts the replicas of one node. It starts no server and does not
// call the placement driver: package kvnode connects it to both. The rules of Raft for one
// replica are in package shard, and what its entries do to the data is in shard/fsm.
//
// Each piece of state belongs to one loop. A turn is one iteration of a loop;
// the simulator runs single turns through StepDriver.
//
//	loop             file              owns                           input
//	worker           worker.go         Raft state, logs, segments     events, messages, requests (inbox.go)
//	applier          applier.go        state machines, shard data     runs and tasks (applyqueue.go)
//	log syncer       logsyncer.go      fsync of a log on disk         one sync at a time
//	recorder         recorder.go       votes, the segments' manifest  records
//	readers          reader.go         nothing                        confirmed reads
//	copier           split_copier.go   copies for splits              exports of parents
//	verifier         verify.go         digests, checks of files       the export of one replica
//	spiller          spiller.go        entries on the data disk       appends, trims and reads (spill.go)
//	journal reader   journal_send.go   nothing                        other stores' requests for entries
//	state syncer     store.go          fsync of the engine            a timer, syncNow
//	response syncer  response_sync.go  fsync before responses         responses and reports of unsynced state
//	ticker           ticks.go          Raft's time                    a timer
//	watchdog         host_watchdog.go  the verdict on the disk        a timer
//
// A shard belongs to one worker (assignment.go) and to that worker's applier and log
// syncer. In a turn the worker drains its inbox, collects its replicas' output, publishes
// their log frames with one write, and only then sends messages (R29).
//
// These features are packages below this one, which cannot import it. The files host*.go connect them to the loops.
//
//	upkeep    when leaders remove expired keys, reclaim garbage, count keys and raise the feature level
//	feed      pages of changes for watches; when the history of changes is recorded and trimmed
//	waits     requests that wait for a key to change, for blocking commands
//	cuts      pauses and snapshots for backups
//	watchdog  whether the disk is slow or hangs
//	staging   large commits in small batches, and their rollback; applier_staging.go connects it
//
// A feature that changes how requests or entries pass through a worker stays in this package, as a type such as
// workerTxns or workerSplits. The worker holds it, and calls it from handleRequests, tick and close.
//
// The lifecycle of replicas reaches the loops as events and tasks. lifecycle.go has its
// phases, and each lifecycle_*.go one procedure.
//
// The comments use these words, and those of docs/internals/architecture.md:
//
//	catalogue  the stored list of the store's replicas; a row is its record of one
//	space      the keys of one replica in the engine; a view reads a space
//	run        consecutive committed entries of one replica, which are applied together
//	touch      to make the worker collect a replica's Raft output in this turn
//	part       the share of a transaction that one shard prepares and locks
//	cut, pin   a consistent snapshot of all shards for a backup; one shard's snapshot in it
//	Elapsed    the store's monotonic clock in milliseconds (Config.Raft.Elapsed)
//
//	to change                                       edit
//	a fixed limit, timeout or interval              limits.go
//	how long changes are kept; lock waits           config.go
//	the size of the collection cache                internal/process/memory/plans.go
//	the tick, a turn's bytes; the election timeout  config.go; shard/config.go
//	bytes of retained log, of requests in flight    internal/process/memory/plans.go; a shard's share: kvnode/join.go
//	defaults of clock skew and snapshot rate        config.go; kvnode/snapshot/config.go
//	a metric; a health problem                      metrics.go; problems.go
//	how a request is validated                      worker_admit.go, request.go, sessions.go, hashes.go
//	size limits; how long retries are known         shard/command/limits.go; shard/fsm/limits.go
//	when a store answers BUSY                       overload.go, store.go (Submit), inbox.go
//	fair shares: when writes enter the log          admission*.go
//	gets and their batches; scans and page limits   reader.go; pages.go, limits.go
//	which read runs next; how many pages at once    reader_queue.go
//	a page of many shards; confirming them all      scan_shards.go, scan_merge.go; scan_terms.go
//	the number of readers                           config.go, kvnode/iowait
//	confirming a read; a lease's length; its clock  shard/reads.go; shard/lease.go; lease.go
//	reads on a router's goroutine; their leases     read_local.go; read_local_leaders.go
//	how reads treat expired keys; stale reads       expiry.go; stale_refresh.go
//	the counters of a shard; their sum over many    counters.go; counters_merged.go
//	a step of eviction; what counts as a use        eviction.go; eviction_recency.go
//	the uses that the next leader learns            eviction_handover.go
//	which routers may evict                         eviction_fence.go
//	ops that read a collection                      collection_read.go, collection_longread.go
//	the memory of replies; who waits for it         replies.go
//	when writes are applied; what they do           applyqueue.go; shard/effect
//	an instruction of the driver; the report        instructions.go; report.go
//	when the Raft log is truncated, and how far     logs.go; shard/retention.go only says what is safe
//	what is refused when disks are almost full      room.go
//	a snapshot that does not fit beside its copy    room_rebuild.go
//	which entries are spilled; how they are sent    shard/spill.go, spill.go; shard/catchup.go
//	accepting snapshots, and how many at once       snapshots.go, limits.go
//	the log that a forced recovery uses             lifecycle_tail.go
//	the entries that a recovery fetches             journal_fetch.go, shard/fsm/journal.go
//	a snapshot's chunks and timeouts                see package kvnode/snapshot
//	idle time before quiescing; whether it is safe  quiesce.go; shard/quiesce.go
//	the agreed time and clock skew; resets          clocks*.go; time_reset.go
//	what a shard below the floor refuses            floor.go
//	the history ID in entries                       history_id.go
//	which replicas may lead                         eligibility.go
//	the rules of votes; of early elections          shard/votes.go; shard/failover.go
//	a split; what its children inherit              split.go; shard/fsm/split_inherit.go
//	transactions over shards; waiting for a lock    txn.go; txn_locks.go
//	admitting a transaction in pieces               txn_pieces.go
//	the memory in which it is applied               applier_join.go
//	how long a cut pauses writes, or stays unused   config.go (CutPause, PinLifetime)
//	a long op's pauses                              applier_pause.go
//	a request's cost; its sums; the weights         cost.go; cost_meter.go; internal/work
//	which responses wait for a sync                 response_sync.go, response_unsynced.go
//	which wait for a majority; its reports          response_held.go, settling*.go; shard/synclag*.go
//	a change of wal.sync                            durability.go
//	the majority sync: its stage; its changes       majority.go; upkeep/majority.go
//	the store's own records                         kvnode/localspace
//	which copies are deleted; how others are kept   internal/coverage; kept.go
package store
