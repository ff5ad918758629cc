package store

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/spare"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store/cuts"
	"github.com/miruvor/miruvor/kvnode/store/feed"
	"github.com/miruvor/miruvor/kvnode/store/upkeep"
	"github.com/miruvor/miruvor/kvnode/store/waits"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard"
)

// worker is a goroutine that runs Raft for some of the store's replicas. A second goroutine, the worker's applier,
// applies their committed entries.
type worker struct {
	store *Store
	index int
	inbox inbox
	turn  watchdog.Step

	// The worker's goroutine owns the fields below.
	replicas map[ident.ShardID]*replicaHandle
	byShard  []*replicaHandle // the replicas, in the order of shard IDs
	touched  []*replicaHandle
	// collecting holds the replicas whose Raft output worker.collect is currently taking. collect swaps this slice with
	// "touched". So replicas can be added to "touched" during the loop.
	collecting []*replicaHandle
	applyQueue applyQueue
	lanes      lanes
	out        shard.Outbox
	quickest   shard.QuickestStores
	sends      map[ident.StoreID]*outgoing
	bySend     []*outgoing // the same values as in the map above, in insertion order
	// confirmed holds the reads that have become ready to be served in this turn.
	confirmed []*Request
	logs      logs
	ticks     uint64
	liveness  liveness
	applier   *applier
	logSyncer *logSyncer
	// departing says that the store is about to stop.
	departing bool
	// eligibility decides which replicas should not lead.
	eligibility workerEligibility

	// These fields hold the worker's components, one for each feature. The worker calls them at fixed points of each
	// turn.
	upkeep     *upkeep.Runner
	feed       *feed.Worker
	cuts       *cuts.Worker
	waits      *waits.Worker
	room       workerRoom
	scans      workerScans
	termChecks termChecks
	txns       workerTxns
	drains     workerDrains
	locks      workerLocks
	splits     workerSplits
	repairs    workerRepairs
	eviction   workerEviction
	journal    workerJournal
	acks       workerAcknowledgements
	settler    workerSettler
	admission  workerAdmission

	// leaderships counts the leaderships that the worker has yet to transfer before the store stops.
	leaderships atomic.Int64
	// peerStores are the stores that share a Raft group with one of this worker's replicas.
	peerStores atomic.Pointer[[]ident.StoreID]
}

// feature is embedded by the types that add a feature to a worker. Each owns its state and methods,
// and runs only on the worker's goroutine.
type feature struct {
	worker *worker
	store  *Store
}

// outgoing holds the messages that wait to be sent to one store.
type outgoing struct {
	store     ident.StoreID
	envelopes []transport.Envelope
}

func newWorker(s *Store, index int) *worker {
	w := &worker{
		store: s, index: index, inbox: newInbox(s.config.TurnBytes),
		replicas: map[ident.ShardID]*replicaHandle{},
		sends:    map[ident.StoreID]*outgoing{},
	}
	f := feature{worker: w, store: s}
	w.repairs = workerRepairs{feature: f, byShard: map[ident.ShardID]*repair{}}
	w.room, w.eviction = workerRoom{f}, workerEviction{f}
	w.scans, w.termChecks = workerScans{f}, termChecks{feature: f}
	w.txns, w.drains, w.locks = workerTxns{f}, workerDrains{f}, workerLocks{f}
	w.splits, w.journal = workerSplits{f}, workerJournal{feature: f}
	w.acks = workerAcknowledgements{feature: f}
	w.settler, w.admission = workerSettler{feature: f}, workerAdmission{feature: f, flows: newFlows()}
	w.eligibility = workerEligibility{feature: f}
	return w
}

func (w *worker) raftConfig(h *replicaHandle) shard.Config {
	c := w.store.config.Raft
	c.HistoryID = func() uint32 { return w.store.historyIDOf(h) }
	c.AwaitsMajority = func() bool { return w.store.awaitsMajority(h) }
	c.LogInMemory = !w.store.config.Segments.Disk()
	c.Quickest = &w.quickest
	c.StoreConditions = w.eligibility.ofStore
	return c
}

func (w *worker) run(ctx context.Context) {
	y := yielder{gosched: runtime.Gosched, slow: w.store.config.TickEvery}
	for w.inbox.signal.wait(ctx) {
		y.yield()
		w.runOnce()
	}
}

func (w *worker) runOnce() {
	if w.store.faulted.Load() {
		return // After a fatal fault the store cannot persist anything, so do no more work.
	}
	w.turn.Begin()
	defer w.turn.End()
	w.inbox.drain(&w.lanes)
	w.logs.admitted = 0
	for _, e := range w.lanes.events {
		e.handle(w)
	}
	if w.lanes.ticked {
		w.tick()
	}
	w.step(w.lanes.messages)
	w.handleRequests(w.lanes.requests)
	w.admission.review()
	for pass := 0; pass < maxPasses && w.collect(); pass++ {
		if !w.publish() {
			w.startLogSync()
			return
		}
		w.dispatch()
	}
	w.flushMessages()
	w.submitReads()
	w.termChecks.advance()
	w.maintainLogs()
	w.startLogSync()
	w.countLeaderships()
	if len(w.touched) > 0 && !w.logs.stuck {
		w.inbox.signal.notify()
	}
}

// tick advances the Raft clocks of the replicas that are not quiesced, and runs the worker's periodic tasks.
func (w *worker) tick() {
	w.retryPublish()
	w.ticks++
	w.quickest.Tick()
	w.checkLogs()
	w.repairs.checkEngine()
	w.reviewSpills()
	w.room.review()
	w.admission.tick()
	w.tickReplicas()
	w.flushDeferred(w.staysDeferred)
	w.requestSnapshots()
	w.journal.tick()
	w.splits.review()
	w.feed.Tick(w.ticks, w.departing)
	w.cuts.Tick()
	w.waits.Tick(w.ticks)
	w.upkeep.Tick(w.ticks)
	w.eviction.tick()
	w.acks.tick()
	w.txns.announceAbandoned()
	w.store.responseSyncer.tick()
}

// checkPermit reports whether the replica may take part in Raft, and saves the answer in h.permitted. A replica must
// wait until the store is sure that no other process uses the same store ID (R1).
func (w *worker) checkPermit(h *replicaHandle) bool {
	h.permitted = w.store.config.Permit(h.otherVoterStores())
	if h.permitted {
		w.store.active.Store(true)
	}
	return h.permitted
}

// step passes messages to their replicas. The messages are dropped while the Raft log has no room for further writes.
func (w *worker) step(messages []transport.Envelope) {
	for i := range messages {
		m := &messages[i]
		if m.Nonce != 0 {
			w.handleHeartbeat(m)
			continue
		}
		if m.Clock != 0 {
			w.store.noteVotersClock(m)
		}
		if m.TermCheck != nil {
			w.termChecks.receive(m)
			continue
		}
		if m.Journal != nil {
			w.journal.receive(m)
			continue
		}
		h := w.replicas[m.Shard]
		if h == nil || !h.permitted {
			w.store.metrics.strayMessages.Inc()
			continue
		}
		if m.SyncTo != 0 {
			w.receiveSyncRequest(h, m)
			continue
		}
		if m.SyncedTo != 0 {
			w.settler.receiveReport(h, m)
			continue
		}
		if len(m.Message.Entries) > 0 && !w.room.admitAppend(h, &m.Message) {
			w.store.metrics.droppedMessages.Inc()
			continue
		}
		if w.logs.stuck || !w.repairs.hasRoomFor(h, &m.Message) || (len(m.Message.Entries) > 0 && !w.logs.admit(m.Message.Size())) {
			w.store.metrics.droppedMessages.Inc()
			continue
		}
		if m.Quiesce {
			w.quiesceFollower(h, m)
			continue
		}
		if m.Want {
			w.serveSnapshotRequest(h, m)
			continue
		}
		if w.showsLostEntries(h, m) {
			continue
		}
		if m.Join {
			h.handleJoin(m)
		} else if !h.raft.Step(m.Generation, m.Message) {
			w.store.metrics.strayMessages.Inc()
			continue
		}
		if m.Message.Type == raftpb.MsgTimeoutNow {
			w.eviction.acceptHandover(h, &m.Message)
		}
		w.acks.note(h)
		w.touch(h)
	}
}

func (w *worker) touch(h *replicaHandle) {
	if h.quiescence.quiesced {
		w.wake(h)
	}
	if !h.touched {
		h.touched = true
		w.touched = append(w.touched, h)
	}
}

// collect takes the Raft output (Ready) from each replica that may have some, and adds it to w.out. It returns false
// if there is no such replica, or if the Raft log is full.
//
// A Ready cannot be handed back, so collect checks the log's free space before taking each one. If space runs short,
// the remaining replicas wait for a later call.
func (w *worker) collect() bool {
	if len(w.touched) == 0 || w.logs.stuck {
		return false
	}
	w.collecting, w.touched = w.touched, w.collecting[:0]
	room, counted := w.logs.writer.Room()/2, 0
	for i, h := range w.collecting {
		for ; counted < len(w.out.Frames); counted++ {
			room -= int64(w.out.Frames[counted].Bytes())
		}
		if room < 0 {
			w.touched = append(w.touched, w.collecting[i:]...)
			break
		}
		h.touched = false
		h.raft.Ready(&w.out)
		w.settler.review(h)
		if h.txns.waiting() {
			w.txns.review(h)
		}
		if h.raft.HasWork() {
			w.touch(h)
		}
	}
	return true
}

// publish writes the replicas' new Raft log data to the log files, and reports whether it succeeded. The worker must
// not send the replicas' Raft messages, or act on their other output, before this write succeeds.
func (w *worker) publish() bool {
	err := w.logs.write(w.out.Frames)
	w.logs.errors.set(writeFrames, err)
	if err == nil {
		w.logs.stuck = false
		return true
	}
	if !errors.Is(err, segment.ErrFull) {
		w.store.fault("write the log", err)
		return false
	}
	w.logs.stuck = true
	return false
}

// retryPublish retries a write to the Raft log that has failed because the log was full. On success it sends the
// messages and starts the reads that waited for that write.
func (w *worker) retryPublish() {
	if w.logs.stuck && w.publish() {
		w.dispatch()
		w.submitReads()
	}
}

// dispatch acts on the Raft output in w.out. For example, it sends messages, queues committed entries for applying,
// and lets reads proceed. The new log entries must have been written first.
func (w *worker) dispatch() {
	w.releaseReplies()
	for i := range w.out.Sends {
		m := &w.out.Sends[i]
		if w.eligibility.suppresses(m) {
			continue
		}
		if m.Type == raftpb.MsgTimeoutNow {
			w.eviction.attachHandover(w.replicas[m.Shard], &m.Message)
		}
		to := ident.PeerID(m.To)
		o := w.outgoing(to.Store())
		o.envelopes = append(o.envelopes, transport.Envelope{
			Shard: m.Shard, Generation: m.Generation,
			From: ident.PeerID(m.From), To: to, Message: m.Message, SyncTo: m.SyncTo,
		})
		if carriesClock(&m.Message) {
			e := &o.envelopes[len(o.envelopes)-1]
			e.Clock, e.AgreedTime = w.store.clocksToSend()
		}
	}
	w.flushMessages()
	for _, v := range w.out.Votes {
		w.recordVote(v)
	}
	for i := range w.out.Applies {
		run := &w.out.Applies[i]
		h := w.replicas[run.Replica.Identity().Shard]
		h.publishTerm()
		w.admission.noteFollowed(h, run)
		w.queueJob(job{replica: h, run: *run})
	}
	for _, i := range w.out.Installs {
		h := w.replicas[i.Replica.Identity().Shard]
		h.publishTerm()
		w.queueJob(job{replica: h, task: installSnapshot{h, i.Staged}})
	}
	for _, s := range w.out.Discarded {
		w.discardSnapshot(s)
	}
	for i := range w.out.Snapshots {
		w.sendSnapshot(&w.out.Snapshots[i])
	}
	for _, q := range w.out.Reads {
		w.confirm(q)
	}
	w.out.Reset()
}

func (w *worker) flushMessages() {
	for _, o := range w.bySend {
		if len(o.envelopes) > 0 {
			w.store.config.Network.Send(o.store, o.envelopes)
			o.envelopes = spare.Reset(o.envelopes)
		}
	}
}

func (w *worker) outgoing(store ident.StoreID) *outgoing {
	o := w.sends[store]
	if o == nil {
		o = &outgoing{store: store}
		w.sends[store] = o
		w.bySend = append(w.bySend, o)
	}
	return o
}
