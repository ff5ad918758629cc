package store

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// applier applies the committed entries of one worker's shards, and is the only writer of their data. One engine
// batch can hold entries of several shards (R37), and is small enough to commit within milliseconds.
type applier struct {
	store  *Store
	worker *worker
	jobs   mailbox[job]
	// queued counts the bytes of the committed entries that wait in the jobs mailbox, or are being applied.
	queued atomic.Int64
	// batchBytes bounds the bytes of the entries in one engine batch. A batch with only one work item may be larger.
	batchBytes int
	committing watchdog.Step
	// step lets the disk watchdog see that the applier is making progress. The applier reports progress for each task
	// and each batch, and every few milliseconds during a slow op.
	step watchdog.Step
	// splitCount mirrors len(splits). It is atomic, so that the worker's goroutine can read it.
	splitCount atomic.Int32
	// unsynced tells other goroutines which of the applier's writes may not be durable yet.
	unsynced unsyncedWrites

	// Only the applier's goroutine uses the fields below.
	batch  engine.Batch
	cache  *fsm.Cache
	spare  []job
	splits []*split // the splits of this applier's shards
	pauses pauses
	join   join
	// progress is a stack with one element for each nested call of execute. Calls nest when the applier pauses a slow
	// shard to do the work of other shards (see pauses).
	progress [maxPaused + 1]progress
}

// job is one item of an applier's work: either consecutive committed entries to apply (a run), or a task.
type job struct {
	// replica is the replica that the work is for. It may be nil only for a task that bypasses the worker's
	// applyQueue.
	replica *replicaHandle
	run     shard.Apply
	task    task
	// uncounted is set once these entries no longer count against the size limit of the applier's queue (see
	// leaveQueue).
	uncounted bool
}

// task is work that the applier does between two batches. A task creates, switches or drops a space, or reads applied
// state. The execute method returns false after a fault.
type task interface{ execute(a *applier) bool }

func (j job) isTask() bool { return j.task != nil }

func newApplier(s *Store, w *worker) *applier {
	return &applier{
		store: s, worker: w, jobs: newMailbox[job](),
		batchBytes: s.config.TurnBytes, batch: s.config.Engine.NewBatch(),
		pauses: pauses{counts: map[ident.ShardID]int{}},
	}
}

func (a *applier) run(ctx context.Context) {
	a.pauses.inRealTime, a.pauses.sleptAt = true, time.Now()
	for a.jobs.signal.wait(ctx) {
		a.runOnce()
	}
}

// tryEnqueue queues a work item for the applier, unless the queue is full. An empty queue accepts an item of any
// size.
func (a *applier) tryEnqueue(j job) bool {
	if q := a.queued.Load(); q > 0 && q+int64(j.run.Bytes()) > int64(maxQueuedBatches*a.batchBytes) {
		return false
	}
	a.enqueue(j)
	return true
}

func (a *applier) enqueue(j job) {
	a.queued.Add(int64(j.run.Bytes()))
	a.jobs.post(j)
}

// runOnce executes all queued work items.
func (a *applier) runOnce() {
	defer a.step.End()
	for {
		a.spare = a.jobs.drain(a.spare)
		a.pauses.postponed = false
		a.execute(a.spare)
		if !a.pauses.postponed {
			return
		}
	}
}

// progress tracks how far the applier has got through a list of work items, in one call of applier.execute.
type progress struct {
	// jobs holds the remaining work items. Of these, jobs[:open] belong to the engine batch that is being filled.
	jobs []job
	open int
	// states has one element for each work item that has been applied to the current batch: states[i] is the state
	// machine's state after jobs[i].
	states []fsm.State
	// searching is the replica whose data a task reads in [applier.search], or nil.
	searching *replicaHandle
}

// applying returns the replica whose state machine is at work.
func (p *progress) applying() *replicaHandle {
	if p.searching != nil {
		return p.searching
	}
	return p.jobs[len(p.states)].replica
}

// runsOf finds a replica's runs in the batch that is being filled. The runs are adjacent, at p.jobs[first:end].
func (p *progress) runsOf(h *replicaHandle) (first, end int) {
	first = slices.IndexFunc(p.jobs, func(j job) bool { return j.replica == h })
	end = first + 1
	for end < p.open && p.jobs[end].replica == h {
		end++
	}
	return first, end
}

// execute runs the given work items in order. After a fault, it fails the requests that wait for the remaining items.
func (a *applier) execute(jobs []job) {
	p := &a.progress[a.pauses.depth]
	p.jobs = jobs
	for len(p.jobs) > 0 && !a.store.faulted.Load() {
		a.step.Begin()
		if a.pauses.depth == 0 {
			clear(a.pauses.counts)
			a.pauses.since = time.Time{}
		}
		if !a.executeNext(p) {
			break
		}
	}
	abandon(p.jobs)
	*p = progress{}
}

// executeNext runs the next work item if that is a task. Otherwise it applies one batch of committed entries. It
// returns false after a fault.
func (a *applier) executeNext(p *progress) bool {
	p.open = a.batchLength(p.jobs)
	if p.open == 0 {
		t := p.jobs[0].task
		p.jobs = p.jobs[1:]
		return t.execute(a)
	}
	if err := a.fillBatch(p); err != nil {
		a.store.fault("apply", err)
		return false
	}
	return a.complete(p, p.open)
}

// batchLength returns how many of the work items go into the next engine batch. It returns zero if the first item is
// a task rather than entries to apply.
func (a *applier) batchLength(jobs []job) int {
	bytes := 0
	for n := range jobs {
		bytes += jobs[n].run.Bytes()
		if jobs[n].isTask() || (n > 0 && bytes > a.batchBytes) {
			return n
		}
		if jobs[n].run.Boundary() {
			// End the batch after this item. The item is a boundary entry, such as a change of the feature level. Its
			// writes must be committed to the engine before the next entry is applied (L5).
			return n + 1
		}
	}
	return len(jobs)
}

// abandon fails the requests that wait for the given work items, which the applier will not run.
func abandon(jobs []job) {
	for i := range jobs {
		jobs[i].run.Abandon()
		if t, ok := jobs[i].task.(interface{ abandon() }); ok {
			t.abandon()
		}
	}
}

// complete commits the engine batch, which holds the writes of p.jobs[:n], and removes those work items from p.
func (a *applier) complete(p *progress, n int) bool {
	runs := p.jobs[:n]
	if !a.commitRuns(runs, p.states) {
		return false
	}
	*p = progress{jobs: p.jobs[n:], open: p.open - n, states: p.states[n:]}
	a.store.Verifier.observe(runs)
	return a.advanceSplits(runs)
}

// commitRuns commits the engine batch, which holds the writes of the given runs of log entries. It then answers the
// waiting clients. If the commit fails, the engine's state is unknown, so commitRuns stops the store and returns
// false.
func (a *applier) commitRuns(runs []job, states []fsm.State) bool {
	var err error
	a.committing.Begin()
	a.store.commits.observeWait(func() { err = a.commitBatch() })
	a.committing.End()
	if err != nil {
		a.store.fault("commit applied entries", err)
		return false
	}
	defer a.store.syncGates(runs) // after the increment below
	// Increment Store.runs, the count of applied batches, only after the new applied indexes are published below. The
	// periodic sync rereads the indexes only when the count has changed. After an early increment, it could miss the
	// new indexes.
	defer a.store.runs.Add(1)
	events, bytes, counted := make([]event, len(runs)), int64(0), int64(0)
	for i := range runs {
		size := int64(runs[i].run.Bytes())
		bytes += size
		if !runs[i].uncounted {
			counted += size
		}
		a.committed(runs[i].replica)
		runs[i].replica.publishTimeline()
		runs[i].replica.recoveries.Store(runs[i].replica.machine.Recoveries())
		runs[i].replica.publishApplied(states[i], runs[i].replica.machine.NextDue())
		if runs[i].run.Reconfigured() {
			runs[i].replica.publishEnd(runs[i].replica.machine.Configuration().End)
		}
		if i+1 == len(runs) || runs[i+1].replica != runs[i].replica {
			a.store.reportSync(runs[i].replica, states[i].Applied.Index, syncPoint{&a.unsynced, a.unsynced.committed.Load()})
		}
		machine := runs[i].replica.machine
		events[i] = &applied{
			replica: runs[i].replica, run: runs[i].run, state: states[i],
			history: machine.TakeHistory(), garbage: machine.TakeGarbage(), counted: machine.IsCounted(),
		}
	}
	a.queued.Add(-counted)
	a.worker.inbox.post(events...)
	for i := range runs {
		completeProposals(&runs[i].run)
	}
	a.store.metrics.applied(len(runs), bytes)
	return true
}

// fillBatch applies the log entries in p.jobs[:p.open], and adds their writes to the engine batch. It first sorts
// these work items by shard, because RocksDB inserts grouped writes faster.
//
// The contents of p may change during the loop. If applying is slow, the state machine calls Pause to let other
// shards run. Pause removes the other shards' items from p: it commits the finished ones, and requeues the rest.
func (a *applier) fillBatch(p *progress) error {
	slices.SortStableFunc(p.jobs[:p.open], func(x, y job) int { return cmp.Compare(x.replica.shard, y.replica.shard) })
	p.states = make([]fsm.State, 0, p.open)
	for len(p.states) < p.open {
		h, run := p.applying(), &p.jobs[len(p.states)].run.Run
		run.Flusher, run.Cache = a, a.cache
		run.Pauser, run.PauseBytes = a, pauseBatches*a.batchBytes
		h.settling.add(a.unsynced.committed.Load()+1, run.Entries[len(run.Entries)-1].GetIndex(), a.store.config.Raft.Elapsed)
		err := h.machine.Apply(run)
		a.endJoin(h)
		if errors.Is(err, engine.ErrDamaged) {
			a.failReplica(h, "apply", err)
			a.dropRuns(p, h)
			continue
		}
		if err != nil {
			return err
		}
		p.states = append(p.states, h.machine.State())
		if len(p.states) < p.open && p.applying() == h {
			continue
		}
		if err := a.flush(h.machine); err != nil {
			return err
		}
		if engine.Weight(a.batch.Len(), a.batch.Size()) < fsm.FullWeight.Get() {
			continue
		}
		if err := a.commitBatch(); err != nil {
			return err
		}
		for i := range p.states {
			a.committed(p.jobs[i].replica)
		}
	}
	return nil
}

// committed must be called after each engine commit that contains writes of the given replica. It notifies the
// replica's state machine, and wakes any request that is waiting for a written key to change.
func (a *applier) committed(h *replicaHandle) {
	a.reportWrites(h)
	if h.cuts.IsMarked() {
		h.cuts.NoteWritten(h.machine.Written())
	}
	h.machine.Committed()
}

// commitBatch writes the engine batch to the engine, and empties the batch. It does not sync, so the applier never
// has to wait for a sync here.
//
// commitBatch answers no clients. To bound memory, the applier may call it several times for one group of log
// entries. The clients are answered after the last call.
func (a *applier) commitBatch() error {
	if err := a.store.config.Engine.Commit(a.batch, false); err != nil {
		return err
	}
	a.unsynced.committed.Add(1)
	a.batch.Reset()
	return nil
}

// completeProposals answers the clients of applied entries, whose writes are now readable.
func completeProposals(run *shard.Apply) {
	for _, bound := range run.Bound {
		for _, p := range bound.Proposals {
			p.Done(p)
		}
	}
}

// close fails the requests whose work is still queued for the applier. The queued entries are already committed in
// Raft, so they are applied after a restart.
func (a *applier) close() {
	abandon(a.jobs.drain(nil))
	a.batch.Release()
}

// applied tells the worker that the writes of a run of entries have been committed to the engine.
type applied struct {
	replica *replicaHandle
	run     shard.Apply
	state   fsm.State
	history *fsm.History // the shard's history of changes; nil if these entries have not changed it
	// garbage says that these entries may have deleted collection data whose storage must still be freed in the
	// background.
	garbage bool
	counted bool // counted says that the shard's totals of keys and bytes are complete, and so cover all its keys.
}

func (e *applied) handle(w *worker) {
	w.admission.noteApplied(e.replica, &e.run)
	if w.replicas[e.replica.shard] != e.replica { // If the replica was sealed or discarded meanwhile, only clean up.
		e.run.AbandonRest()
		w.submitBacklog()
		return
	}
	e.replica.raft.NoteState(e.state)
	e.replica.raft.Applied(&e.run, e.state.Applied)
	if e.run.Reconfigured() {
		// Request a sync now. The placement driver lets a store leave the shard only once the membership change is
		// synced.
		w.store.syncNow.notify()
	}
	if e.history != nil {
		e.replica.feed.NoteHistory(e.history)
	}
	if e.garbage {
		e.replica.upkeep.NoteGarbage()
	}
	e.replica.upkeep.NoteApplied(&e.state)
	e.replica.upkeep.NoteCounters(!e.counted)
	e.replica.cuts.NoteApplied()
	w.txns.countParts(e.replica)
	w.submitBacklog()
	w.touch(e.replica)
}

func (e *applied) abandon() { e.run.AbandonRest() }
