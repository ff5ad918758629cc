package store

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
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
	// batchBytes bounds the bytes of the entries in one batch. A single job may exceed it.
	batchBytes int
	committing inFlightTimer
	// step shows the applier's progress to the watchdog. One step is a task, a batch, or the work between two calls
	// of Pause.
	step watchdog.Step
	// splitCount is the length of the field splits, in a form that the worker can read.
	splitCount atomic.Int32
	// cacheBytes is the current size of the applier's cache of collection data, for the metrics.
	cacheBytes atomic.Int64
	// unsynced tells other goroutines which of the applier's writes may not be durable yet.
	unsynced unsyncedWrites

	// Only the applier's goroutine uses the fields below.
	batch  engine.Batch
	cache  *fsm.Cache
	spare  []job
	splits []*split // the splits of this applier's shards
	pauses pauses
	// progress is a stack with one element for each nested call of execute. Calls nest when a slow run of entries
	// pauses to let other shards' jobs go first (see pauses).
	progress [maxPaused + 1]progress
}

// job is one item of an applier's work: either consecutive committed entries to apply (a run), or a task.
type job struct {
	replica *replicaHandle // required unless a task is posted directly to the applier
	run     shard.Apply
	task    task
	// uncounted is set once leaveQueue has subtracted the bytes of the job's entries from applier.queued.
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
		cache:  fsm.NewCache(s.config.CollectionCacheBytes / max(1, s.config.Workers)),
		pauses: pauses{counts: map[ident.ShardID]int{}},
	}
}

func (a *applier) run(ctx context.Context) {
	a.pauses.inRealTime = true
	for a.jobs.signal.wait(ctx) {
		a.runOnce()
	}
}

// tryEnqueue queues a job unless the queue is full. An empty queue accepts any job.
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

// runOnce is one iteration of the applier's loop. It executes the jobs in the mailbox.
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

// progress is how far one call of execute has got.
type progress struct {
	// jobs are the jobs that remain. The field open is how many of them, from the start, belong to the batch that is
	// being filled.
	jobs []job
	open int
	// states has the state machine's state after each job of the current batch that has been applied so far.
	states []fsm.State
}

// applying returns the replica whose state machine is currently applying entries.
func (p *progress) applying() *replicaHandle { return p.jobs[len(p.states)].replica }

// runsOf returns the range of p.jobs that holds a replica's jobs in the open batch. These jobs are adjacent.
func (p *progress) runsOf(h *replicaHandle) (first, end int) {
	first = slices.IndexFunc(p.jobs, func(j job) bool { return j.replica == h })
	end = first + 1
	for end < p.open && p.jobs[end].replica == h {
		end++
	}
	return first, end
}

// execute does jobs in their order, or abandons them after a fault.
func (a *applier) execute(jobs []job) {
	p := &a.progress[a.pauses.depth]
	p.jobs = jobs
	for len(p.jobs) > 0 && !a.store.faulted.Load() {
		a.step.Begin()
		if a.pauses.depth == 0 {
			clear(a.pauses.counts)
		}
		if !a.executeNext(p) {
			break
		}
	}
	abandon(p.jobs)
	*p = progress{}
}

// executeNext executes one task, or applies the entries of one or more jobs in one batch. It returns false after a
// fault.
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

// batchLength returns how many of the jobs go into the next batch, or zero if the first job is a task.
func (a *applier) batchLength(jobs []job) int {
	bytes := 0
	for n := range jobs {
		bytes += jobs[n].run.Bytes()
		if jobs[n].isTask() || n > 0 && bytes > a.batchBytes {
			return n
		}
		if jobs[n].run.Boundary() {
			// A boundary entry, such as a change of the feature level, ends the batch, because the state right after
			// that entry must be stored (L5).
			return n + 1
		}
	}
	return len(jobs)
}

// abandon answers the clients of jobs that this process will not run.
func abandon(jobs []job) {
	for i := range jobs {
		jobs[i].run.Abandon()
		if t, ok := jobs[i].task.(interface{ abandon() }); ok {
			t.abandon()
		}
	}
}

// complete commits the batch, which holds the writes of the first n jobs, and removes those jobs from p.
func (a *applier) complete(p *progress, n int) bool {
	runs := p.jobs[:n]
	if !a.commitRuns(runs, p.states) {
		return false
	}
	*p = progress{jobs: p.jobs[n:], open: p.open - n, states: p.states[n:]}
	a.store.Verifier.observe(runs)
	return a.advanceSplits(runs)
}

// commitRuns commits the batch, and answers the proposals of the given jobs. Any failure stops the store, because the
// outcome of the commit is unknown.
func (a *applier) commitRuns(runs []job, states []fsm.State) bool {
	a.committing.begin()
	if err := a.commitBatch(); err != nil {
		a.store.fault("commit applied entries", err)
		return false
	}
	a.store.commits.observe(a.committing.end())
	defer a.store.runs.Add(1) // deferred, so that the state syncer sees the new count only after the applied indexes
	events, bytes, counted := make([]event, len(runs)), int64(0), int64(0)
	for i := range runs {
		size := int64(runs[i].run.Bytes())
		bytes += size
		if !runs[i].uncounted {
			counted += size
		}
		a.committed(runs[i].replica)
		runs[i].replica.publishApplied(states[i], runs[i].replica.machine.NextDue())
		if runs[i].run.Reconfigured() {
			runs[i].replica.publishEnd(runs[i].replica.machine.Configuration().End)
		}
		machine := runs[i].replica.machine
		events[i] = &applied{
			replica: runs[i].replica, run: runs[i].run, state: states[i],
			history: machine.TakeHistory(), garbage: machine.TakeGarbage(), counted: machine.IsCounted(),
		}
	}
	a.queued.Add(-counted)
	a.cacheBytes.Store(int64(a.cache.Bytes()))
	a.worker.inbox.post(events...)
	for i := range runs {
		completeProposals(&runs[i].run)
	}
	a.store.metrics.applied(len(runs), bytes)
	return true
}

// fillBatch applies the entries of p.jobs[:p.open] to the batch. It groups the jobs by shard, because RocksDB inserts
// grouped writes faster. The argument p may change during the loop: if a slow job calls Pause, the other shards'
// earlier jobs are committed and their later jobs are postponed.
func (a *applier) fillBatch(p *progress) error {
	slices.SortStableFunc(p.jobs[:p.open], func(x, y job) int { return cmp.Compare(x.replica.shard, y.replica.shard) })
	p.states = make([]fsm.State, 0, p.open)
	for len(p.states) < p.open {
		h, run := p.applying(), &p.jobs[len(p.states)].run.Run
		run.Flusher, run.Cache = a, a.cache
		run.Pauser, run.PauseBytes = a, pauseBatches*a.batchBytes
		err := h.machine.Apply(run)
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
		if a.batch.Size() < fsm.MaxEffects {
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

// FlushEarly implements fsm.Flusher.
func (a *applier) FlushEarly(m *fsm.Machine) error {
	if err := a.flush(m); err != nil {
		return err
	}
	if err := a.commitBatch(); err != nil {
		return err
	}
	a.committed(a.progress[a.pauses.depth].applying())
	return nil
}

// committed must be called after each commit that contains writes of the replica.
func (a *applier) committed(h *replicaHandle) {
	a.reportWrites(h)
	h.machine.Committed()
}

// commitBatch commits the batch without a sync, so that the applier can continue while a sync is in progress. It may
// be called early, for a part of a batch, to bound memory. The clients are then answered only after the rest is
// committed.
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

// close abandons the jobs that are still queued. Their entries are committed, and are applied after a restart.
func (a *applier) close() {
	abandon(a.jobs.drain(nil))
	a.batch.Release()
}

func (s *Store) collectionCacheBytes() (bytes int64) {
	for _, a := range s.appliers {
		bytes += a.cacheBytes.Load()
	}
	return bytes
}

// applied tells the worker that the writes of a run of entries have been committed to the engine.
type applied struct {
	replica *replicaHandle
	run     shard.Apply
	state   fsm.State
	history *fsm.History // the shard's history of changes; nil if these entries have not changed it
	garbage bool         // the run may have left garbage records of collections
	counted bool         // the shard's key and byte counters cover all its keys
}

func (e *applied) handle(w *worker) {
	if w.replicas[e.replica.shard] != e.replica { // the replica was sealed or discarded meanwhile
		e.run.AbandonRest()
		w.submitBacklog()
		return
	}
	e.replica.raft.Applied(&e.run, e.state.Applied)
	if len(e.run.Bound) > 0 {
		e.replica.raft.SyncLag().Answered(e.state.Applied.Index)
	}
	if e.run.Reconfigured() {
		// The placement driver lets a store leave the shard only once this change of members is synced.
		w.store.syncNow.notify()
	}
	if e.history != nil {
		e.replica.feed.NoteHistory(e.history)
	}
	if e.garbage {
		e.replica.upkeep.NoteGarbage()
	}
	e.replica.upkeep.NoteCounters(!e.counted && e.state.Level >= level.Counters)
	e.replica.cuts.NoteApplied()
	w.txns.countParts(e.replica)
	w.submitBacklog()
	w.touch(e.replica)
}

func (e *applied) abandon() { e.run.AbandonRest() }
