package store

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/sched"
	"github.com/miruvor/miruvor/kvnode/iowait"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Store hosts replicas. Call Open, then Start, and finally Close.
//
// A store has up to hundreds of replicas, few cores and one disk. With a goroutine and a write for each replica, it
// would pay a wake-up and a system call for every entry. So a few loops each serve many shards, and a turn of a loop
// handles all that has arrived since the last one: batches grow with the load, and an idle store answers at once. The
// package comment lists the loops.
//
// A write takes these steps:
//
//  1. Submit counts its bytes and queues it for the worker of its shard.
//  2. The worker admits it or refuses it, and proposes it to the replica.
//  3. The worker writes the new log records of all its replicas at once, and then sends their messages.
//  4. When a majority has the entry, the worker queues it for its applier.
//  5. The applier commits the effects of many shards in one engine batch, and then responds. With SyncAlways, the
//     response syncer holds the response until it has synced the batch.
//  6. The state syncer makes the batch durable, and then lets the worker compact the log.
//
// A read leaves this path after step 2. Once the replica has confirmed that it leads and has applied far enough, the
// worker takes a reference to the replica's data, and a reader serves the read.
//
// Each "then" above is needed for safety:
//
//   - Log before messages: other stores count on what a message acknowledges, so it must survive a crash of this
//     process (R29). A log on disk is also synced before it is acknowledged (R31).
//   - Commit before response: an acknowledged write is in the leader's applied state, from which a shard is recovered
//     if most of its logs are lost (R10).
//   - Sync before compaction: an entry leaves the log only when its effects are durable (R28).
//
// Invariants:
//
//   - Every request gets exactly one response, also if its replica stops or the store is closed. A write that may
//     still be applied is never reported as refused.
//   - A worker never waits for its applier or for a sync. When a queue is full, it refuses requests and drops
//     messages, so that its other shards keep their leaders.
//   - A replica's phase, such as running or sealed, is reported only once it is durable (S3).
//   - After a fault, such as a failed commit, nothing more is applied: the engine's state is unknown, and only a
//     restart can read it again.
type Store struct {
	// Verifier hashes replicas, and holds the results that the placement driver compares.
	Verifier *Verifier
	// Durability applies the settings wal.sync and raft.log when the placement driver changes them.
	Durability *Durability
	// EvictionFence keeps a router from evicting keys on the basis of outdated namespace settings, such as an old
	// quota.
	EvictionFence EvictionFence
	// Kept holds old replica data that was not deleted, because it may contain writes that the cluster lacks. An
	// administrator decides what to do with it.
	Kept *KeptCopies
	// LocalReads lets a router in the same process read on its own goroutines, without going through a worker.
	LocalReads *LocalReads

	config   Config
	log      *slog.Logger
	metrics  *metrics
	workers  []*worker
	appliers []*applier
	recorder *recorder
	readers  *readers
	copier   *copier
	spiller  *spiller
	journal  *journalReader
	replies  *replyBudget
	watchdog *watchdog.Watchdog
	services services

	assignments    assignments
	responseSyncer *responseSyncer
	partBytes      atomic.Int64 // partBytes is the memory that prepared transactions take, over all replicas.
	wideBytes      atomic.Int64 // wideBytes is the share of partBytes that wide transactions have.
	reserved       atomic.Int64 // bytes of the requests that were admitted despite a full queue; see useReserve

	inFlight atomic.Int64 // bytes of requests not answered
	// inFlightOf divides them by tenant.
	inFlightOf [tenantSlots]atomic.Int64

	commits latencyAverage // the latency of commits to the engine
	// syncs is the latency of the syncs that writes wait for. These are the syncs of Raft logs on disk and, with
	// SyncAlways, those of the engine.
	syncs   latencyAverage
	faulted atomic.Bool
	// active is set once a replica of this boot may take part in Raft (R91).
	active        atomic.Bool
	quiescedCount atomic.Int64
	clocks        atomic.Pointer[clockStatus]
	historyID     atomic.Pointer[historyID]
	resetUntilMs  atomic.Uint64 // until when shards may be set back in time, on the monotonic clock
	runs          atomic.Uint64 // counts applied batches
	// syncedRuns is the value of "runs" at the last sync. If the two fields differ, some applied batches are not
	// synced yet. They also differ at startup, because the state from the previous boot may be unsynced. The
	// goroutine of syncLoop owns this field.
	syncedRuns   uint64
	stateSync    watchdog.Step // shows the state syncer's progress to the watchdog
	stalledTicks atomic.Int64  // the number of ticks for which the engine has held writes back
	diskTight    atomic.Bool
	diskLow      atomic.Bool
	diskScarce   atomic.Bool
	load         loadCounters
	meter        meter
	activity     activity
	clusterLevel risingLevel
	recency      recency
	collections  *fsm.Cache    // the memory that the appliers' caches share
	joinSlot     chan struct{} // full while an applier runs a [join]
	// syncNow asks syncLoop to sync the engine at once.
	//
	// "departed" wakes Store.Depart, which waits for a stopping store to transfer its leaderships.
	syncNow, departed signal
	// change is notified when the list of replicas changes.
	change signal

	// mu guards the fields below. It does not guard the state of a running replica, which belongs to the replica's
	// worker and applier.
	mu           sync.Mutex
	lastSequence uint64 // the sequence number of the last replica ID allocated in this boot
	replicas     map[ident.ShardID]*lifecycle
	// requestCount is the number of sealed replicas that are asking for a snapshot. While it is zero, ticks skip the
	// search for such replicas.
	requestCount  int
	incomingCount int    // the number of replicas with an incoming snapshot
	driverTerm    uint64 // the highest term of a placement driver that this boot has seen
	stopping      bool
	// These maps are keyed by the parent shard. "splits" holds the splits in progress. If this store refuses to
	// prepare a split, refusedSplits holds the report for the placement driver.
	splits        map[ident.ShardID]*split
	refusedSplits map[ident.ShardID]*pdpb.SplitReport

	stop  context.CancelFunc
	loops sync.WaitGroup
}

// Open creates a store and loads the replicas of the previous boot (see Store.resume). No replica acts before Start.
func Open(c Config) (*Store, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	s := &Store{
		config: c, log: c.Log, change: newSignal(), syncNow: newSignal(), departed: newSignal(),
		replicas: map[ident.ShardID]*lifecycle{},
		stop:     func() {},
		splits:   map[ident.ShardID]*split{}, refusedSplits: map[ident.ShardID]*pdpb.SplitReport{},
	}
	s.joinSlot = make(chan struct{}, 1)
	s.collections = fsm.NewCache(c.CollectionCacheBytes)
	s.config.Raft.AgreedTime = s.agreedTime
	s.metrics = newMetrics(c.Metrics, func() float64 { return float64(s.quiescedCount.Load()) }, s.skew)
	s.metrics.splits = newSplitMetrics(c.Metrics, s.splitBacklog)
	s.copier = &copier{store: s, jobs: newMailbox[*copyJob]()}
	s.services = newServices(s)
	s.metrics.txns = newTxnMetrics(s)
	s.Durability = newDurability(s)
	s.responseSyncer = newResponseSyncer(s)
	s.metrics.repairs = newRepairMetrics(c.Metrics)
	s.metrics.collections = newCollectionMetrics(s)
	s.startMeter()
	s.spiller = newSpiller(s)
	s.journal = newJournalReader(s)
	s.Verifier = newVerifier(s)
	s.Kept = &KeptCopies{store: s}
	s.runs.Store(1)
	s.recorder = &recorder{store: s, records: newMailbox[record]()}
	s.readers = &readers{jobs: newReadQueue(&s.config), steps: make([]watchdog.Step, c.Readers)}
	s.LocalReads = newLocalReads(s)
	s.replies = newReplyBudget(&s.config)
	for i := range c.Workers {
		w := newWorker(s, i)
		w.joinServices()
		w.registerMetrics()
		w.applier = newApplier(s, w)
		w.applier.cache = s.collections.Share()
		w.logSyncer = &logSyncer{store: s, worker: w, jobs: newMailbox[*logSync]()}
		w.logs.disk = c.Segments.Disk()
		// Assume that the worker leads one shard, until it first counts its leaders. With a count of zero, a stopping
		// store would conclude too early that all leaderships are transferred.
		w.leaderships.Store(1)
		s.workers = append(s.workers, w)
		s.appliers = append(s.appliers, w.applier)
	}
	s.watchdog = newWatchdog(s)
	if err := s.resume(); err != nil {
		s.release()
		return nil, err
	}
	return s, nil
}

// Start starts the store's goroutines.
func (s *Store) Start() {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	loops := []func(context.Context){s.recorder.run, s.copier.run, s.Verifier.run, s.spiller.run, s.tickLoop, s.syncLoop, s.responseSyncer.run}
	for i := range s.workers {
		loops = append(loops, s.workers[i].run, s.appliers[i].run)
		if s.config.Segments.Disk() {
			loops = append(loops, s.workers[i].logSyncer.run)
		}
	}
	s.readers.disk = iowait.ForReads(s.config.Metrics, !s.config.NoReadBoost)
	if !s.config.NoReadBoost {
		s.readers.spare.add = sched.AddProcs
	}
	s.responseSyncer.disk = iowait.ForSyncs(!s.config.NoReadBoost)
	for i := range s.readers.steps {
		loops = append(loops, func(ctx context.Context) { s.readers.run(ctx, &s.readers.steps[i]) })
	}
	loops = append(loops, s.journal.run, s.watchdog.Run)
	for _, loop := range loops {
		s.loops.Go(func() { loop(ctx) })
	}
}

// Submit queues requests. Each is answered once, perhaps before Submit returns.
func (s *Store) Submit(requests ...*Request) {
	lanes := make([][]*Request, len(s.workers))
	now := s.config.Raft.Elapsed()
	for _, r := range requests {
		r.store = s
		r.weigh()
		if r.Call.TimeoutMs > 0 {
			r.deadline = now + uint64(r.Call.TimeoutMs)
		}
		if !r.enterInFlight() && !r.useReserve() {
			r.refuse(busy(r.shard(), 20, "store %v has %d MiB of unanswered requests", s.config.Store, s.config.MaxInFlightBytes>>20))
			continue
		}
		if r.hasTenant {
			s.readers.jobs.noteTenant(r.tenant, now)
		}
		w := s.workerOf(r.shard()).index
		if s.workers[w].turn.Hangs() {
			r.refuse(hungRefusal(r))
			continue
		}
		if lanes[w] == nil {
			lanes[w] = make([]*Request, 0, min(len(requests), 2*len(requests)/len(lanes)+1))
		}
		lanes[w] = append(lanes[w], r)
	}
	for i, lane := range lanes {
		if len(lane) == 0 {
			continue // The inbox would wake its worker for nothing.
		}
		for _, r := range s.workers[i].inbox.submit(lane) {
			if (r.modest || r.useReserve()) && s.workers[i].inbox.submitReserved(r) {
				continue
			}
			r.refuse(busy(r.shard(), 20, "%d requests wait for a worker of store %v already", maxRequests, s.config.Store))
		}
	}
}

// Deliver queues Raft messages from another store.
func (s *Store) Deliver(messages []transport.Envelope) {
	if len(s.workers) == 1 {
		s.metrics.droppedMessages.Add(float64(s.workers[0].inbox.deliver(messages)))
		return
	}
	lanes := make([][]transport.Envelope, len(s.workers))
	for i := range messages {
		// Heartbeats between stores, and requests to confirm Raft terms, concern many shards. So they go to all
		// workers.
		if messages[i].Nonce != 0 || isTermQuestion(&messages[i]) {
			for w := range lanes {
				lanes[w] = append(lanes[w], messages[i])
			}
			continue
		}
		w := s.workerOf(messages[i].Shard).index
		lanes[w] = append(lanes[w], messages[i])
	}
	for i, lane := range lanes {
		if len(lane) > 0 {
			s.metrics.droppedMessages.Add(float64(s.workers[i].inbox.deliver(lane)))
		}
	}
}

// Unreachable reports that messages to a store are being lost.
func (s *Store) Unreachable(store ident.StoreID) {
	for _, w := range s.workers {
		w.inbox.post(unreachable{store})
	}
}

// firstNumber is this boot's first ID for proposals and reads. It is above the IDs of all earlier boots.
func (s *Store) firstNumber() uint64 { return uint64(s.config.Boot) << 40 }

func (s *Store) noReplica(id ident.ShardID) *kvpb.ErrorDetail {
	d := refused(kvpb.Reason_REASON_NO_SHARD, id, "store %v hosts no replica of shard %v", s.config.Store, id)
	d.Store = uint64(s.config.Store)
	return d
}

// fault stops the store: a replica that cannot persist or apply must not answer.
func (s *Store) fault(doing string, err error) {
	if s.faulted.CompareAndSwap(false, true) {
		s.config.Fault(fmt.Errorf("store %v cannot %s: %w", s.config.Store, doing, err))
	}
}

// syncLoop is the state syncer, the goroutine that makes applied writes durable. It syncs the engine at intervals and
// on request. A change of the durability settings also requests a sync, so that a new interval applies at once.
func (s *Store) syncLoop(ctx context.Context) {
	var every time.Duration
	var due <-chan time.Time
	for {
		if wanted := s.Durability.rules.Load().every; wanted != every {
			every = wanted
			due = time.Tick(every) // a zero interval gives a nil channel, which never fires
		}
		select {
		case <-ctx.Done():
			return
		case <-due:
		case <-s.syncNow:
		}
		s.syncState()
	}
}

// Close stops the loops, answers open requests and saves the unapplied entries of each Raft log in the engine. If
// saving fails, these entries remain only in the segment files. The engine stays open.
func (s *Store) Close() error {
	s.halt()
	err := s.saveTails()
	s.responseSyncer.flush()
	s.release()
	return err
}

// halt stops the store's goroutines, and waits until they have ended.
func (s *Store) halt() {
	s.mu.Lock()
	s.stopping = true
	s.mu.Unlock()
	for _, w := range s.workers {
		w.inbox.close()
	}
	s.stop()
	s.loops.Wait()
	s.readers.disk.Close()
	s.readers.spare.close()
	s.responseSyncer.disk.Close()
}

// release frees the resources of the loops after they have ended.
func (s *Store) release() {
	s.LocalReads.close()
	// Close the queue of requests that wait for reply memory before closing the workers. Closing a worker frees such
	// memory, which would otherwise resume the waiting requests.
	s.replies.close()
	for _, w := range s.workers {
		w.close()
		w.applier.close()
	}
	s.copier.close()
	s.Verifier.close()
	s.spiller.removeFiles()
	s.responseSyncer.close()
	for _, r := range s.readers.jobs.drain() {
		r.releaseView()
		r.refuse(s.shuttingDown(r.shard()))
	}
}

// abandonEvent refuses the request, if any, of an event that a stopping worker will not handle.
func abandonEvent(e event) {
	if e, ok := e.(interface{ abandon() }); ok {
		e.abandon()
	}
}

func (w *worker) close() {
	w.admission.releaseAllSteps()
	w.inbox.drain(&w.lanes)
	for _, e := range w.lanes.events {
		abandonEvent(e)
	}
	for _, r := range w.lanes.requests {
		r.refuse(w.store.shuttingDown(r.shard()))
	}
	for _, h := range w.byShard {
		abandon(w.drainQueue(h))
		h.raft.Close(w.store.shuttingDown(h.shard))
		h.settling.end()
		w.txns.closeReplica(h, w.store.shuttingDown(h.shard))
		w.admission.closeReplica(h, w.store.shuttingDown(h.shard))
		h.machine.Close()
		h.view.Release()
	}
	w.feed.Close()
	w.waits.Close()
	w.termChecks.close()
	// w.cuts.Close asks the applier to release the backup snapshots, so it must run before the applier is closed.
	w.cuts.Close()
	w.submitReads() // Move the pending reads to the readers' queue, where Store.release refuses them.
	w.logs.close()
}

func (s *Store) shuttingDown(id ident.ShardID) *kvpb.ErrorDetail {
	return refusal.ShuttingDown(s.config.Store, id)
}
