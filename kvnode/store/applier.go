package store

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
)

// applier is the only writer of its shards' data. A batch holds committed entries
// of all shards (R37), but no more than delays the next one by milliseconds.
type applier struct {
	store  *Store
	worker *worker
	jobs   mailbox[job]
	// queued are the bytes of the runs in jobs and in the current turn.
	queued atomic.Int64
	// batchBytes bounds the runs of a batch, unless there is only one.
	batchBytes int
	committing stint

	// Owned by the loop.
	batch engine.Batch
	spare []job
}

// job is a run of committed entries to apply, or a task.
type job struct {
	hosted *hosted // required unless a task is posted directly to the applier
	run    shard.Apply
	task   task
}

// task is work that the applier does between two batches: it creates, switches
// or drops a space, or reads applied state. It returns false after a fault.
type task interface{ execute(a *applier) bool }

// alone reports whether the job runs between batches.
func (j job) alone() bool { return j.task != nil }

// maxQueuedBatches bounds what waits for the applier. That is enough to keep it
// busy; all else waits with the worker, who can tell what is urgent.
const maxQueuedBatches = 4

func newApplier(s *Store, w *worker) *applier {
	return &applier{
		store: s, worker: w, jobs: newMailbox[job](),
		batchBytes: s.config.TurnBytes, batch: s.config.Engine.NewBatch(),
	}
}

func (a *applier) run(ctx context.Context) {
	for a.jobs.bell.wait(ctx) {
		a.turn()
	}
}

// offer takes a job unless too much waits already. An empty queue has room for any.
func (a *applier) offer(j job) bool {
	if q := a.queued.Load(); q > 0 && q+int64(j.run.Bytes()) > int64(maxQueuedBatches*a.batchBytes) {
		return false
	}
	a.take(j)
	return true
}

func (a *applier) take(j job) {
	a.queued.Add(int64(j.run.Bytes()))
	a.jobs.post(j)
}

// turn is the whole body of the loop.
func (a *applier) turn() {
	jobs := a.jobs.drain(a.spare)
	a.spare = jobs
	for len(jobs) > 0 {
		n := a.lengthOfBatch(jobs)
		if a.store.faulted.Load() || n > 0 && !a.apply(jobs[:n]) {
			abandon(jobs)
			return
		}
		if n == 0 {
			if n = 1; !jobs[0].task.execute(a) {
				abandon(jobs[1:])
				return
			}
		}
		jobs = jobs[n:]
	}
}

// lengthOfBatch counts the runs that go into the next batch; none if the first
// job goes alone.
func (a *applier) lengthOfBatch(jobs []job) int {
	bytes := 0
	for n := range jobs {
		bytes += jobs[n].run.Bytes()
		if jobs[n].alone() || n > 0 && bytes > a.batchBytes {
			return n
		}
		if jobs[n].run.Boundary() {
			return n + 1 // L5
		}
	}
	return len(jobs)
}

// abandon answers the clients of runs that this life will not apply.
func abandon(jobs []job) {
	for i := range jobs {
		jobs[i].run.Abandon()
		if t, ok := jobs[i].task.(interface{ abandon() }); ok {
			t.abandon()
		}
	}
}

// apply commits runs in one batch and answers their proposals. A failure is a
// fault: what was asked of the engine may have happened or not.
func (a *applier) apply(runs []job) bool {
	states, bytes, err := a.fill(runs)
	if err != nil {
		a.store.fault("apply", err)
		return false
	}
	a.committing.begin()
	if err := a.store.config.Engine.Commit(a.batch, a.store.config.Sync == SyncAlways); err != nil {
		a.store.fault("commit applied entries", err)
		return false
	}
	a.store.commits.note(a.committing.end())
	a.batch.Reset()
	defer a.store.runs.Add(1) // when applied indices are published
	events := make([]event, len(runs))
	for i := range runs {
		runs[i].hosted.machine.Committed()
		runs[i].hosted.publish(states[i], runs[i].hosted.machine.NextDue())
		events[i] = &applied{hosted: runs[i].hosted, run: runs[i].run, state: states[i]}
	}
	a.queued.Add(-bytes)
	a.worker.inbox.post(events...)
	for i := range runs {
		settle(&runs[i].run)
	}
	a.store.meter.applied(len(runs), bytes)
	return true
}

// fill writes the effects of runs into the batch, those of one shard next to each
// other, which RocksDB inserts faster. It returns where each run has led.
func (a *applier) fill(runs []job) (states []shard.State, bytes int64, err error) {
	slices.SortStableFunc(runs, func(x, y job) int { return cmp.Compare(x.hosted.shard, y.hosted.shard) })
	states = make([]shard.State, len(runs))
	for i := range runs {
		machine := runs[i].hosted.machine
		runs[i].run.Relief = a
		if err := machine.Apply(&runs[i].run); err != nil {
			return nil, 0, err
		}
		states[i] = machine.State()
		bytes += int64(runs[i].run.Bytes())
		if i+1 < len(runs) && runs[i+1].hosted == runs[i].hosted {
			continue
		}
		if err := machine.Keep(a.batch); err != nil {
			return nil, 0, err
		}
		if a.batch.Size() < shard.MaxEffects {
			continue
		}
		if err := a.commitEarly(); err != nil {
			return nil, 0, err
		}
		for j := range runs[:i+1] {
			runs[j].hosted.machine.Committed()
		}
	}
	return states, bytes, nil
}

// Relieve implements shard.Relief.
func (a *applier) Relieve(m *shard.Machine) error {
	if err := m.Keep(a.batch); err != nil {
		return err
	}
	if err := a.commitEarly(); err != nil {
		return err
	}
	m.Committed()
	return nil
}

// commitEarly commits what is in the batch before it becomes too much for the memory.
// Nobody is told of it before the rest is done.
func (a *applier) commitEarly() error {
	if err := a.store.config.Engine.Commit(a.batch, a.store.config.Sync == SyncAlways); err != nil {
		return err
	}
	a.batch.Reset()
	return nil
}

// settle answers the clients: what they wrote can be read now.
func settle(run *shard.Apply) {
	for _, bound := range run.Bound {
		for _, p := range bound.Proposals {
			p.Done(p)
		}
	}
}

// close answers what was committed and not applied: it will take effect, but
// not in this life.
func (a *applier) close() {
	abandon(a.jobs.drain(nil))
	a.batch.Release()
}
