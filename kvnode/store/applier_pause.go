package store

import (
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

// The applier can pause a shard whose entries take long to apply, so that other shards overtake it. This type holds
// the state of such pauses. A job here is one item of the applier's work: consecutive entries of one replica, or a
// task.
//
// One op may take seconds (C11), and a store may have a single applier for all its shards. A state machine therefore
// calls Pause every few milliseconds, even in the middle of an op. The applier then
//
//  1. commits and answers the jobs of other shards that the batch already holds,
//  2. puts the jobs that it has not begun back into its queue, and
//  3. executes the queued jobs that may overtake, in batches of their own.
//
// Invariants:
//
//   - The jobs of one shard keep their order, and no job begins while a job of the same shard is paused. A state
//     machine thus applies the same entries with the same results, wherever it pauses.
//   - The batch holds no writes of a paused state machine. The machine still buffers those writes itself.
//   - A task that names no replica may concern any shard, so no job overtakes it. Two frequent tasks are exempt:
//     dropping a backup's snapshot, and reviewing a split (see takePassing).
//   - Other shards cannot starve the shard that paused first. A shard stops overtaking once it has used as much time
//     as that shard, measured in calls of Pause.
type pauses struct {
	depth int // how many of the applier's work items are currently paused
	// counts holds the number of calls of Pause for each shard. A slow state machine calls Pause every few
	// milliseconds, to let other shards run. So the number shows how much of the applier's time the shard has used.
	// The counts restart with each batch or task, unless a shard is paused.
	counts map[ident.ShardID]int
	// postponed tells runOnce to read the applier's queue again. It is set when the applier interrupts a slow shard,
	// and returns unstarted work items to the queue.
	postponed bool
	// inRealTime is true in a real store, and false in the simulator. Only if it is true may the applier sleep to
	// give other goroutines the CPU (see shareCore).
	inRealTime bool
}

var errFaultInPause = errors.New("the store has failed during a pause")

// Pause interrupts a shard that takes long to apply its entries, and runs the queued work of other shards meanwhile.
// It implements fsm.Pauser.
func (a *applier) Pause() error {
	p := &a.progress[a.pauses.depth]
	a.pauses.counts[p.applying().shard]++
	a.step.Advance()
	a.pauses.shareCore()
	if a.pauses.depth == maxPaused {
		return nil
	}
	if !a.isolate(p) {
		return errFaultInPause
	}
	a.leaveQueue(&p.jobs[len(p.states)])
	passing := a.takePassing()
	a.pauses.depth++
	a.execute(passing)
	a.pauses.depth--
	if a.store.faulted.Load() {
		return errFaultInPause
	}
	return nil
}

// shareCore keeps a slow op from monopolizing a store that has only one core. It sleeps briefly, so that other
// goroutines can receive and queue the writes of other shards.
//
// runtime.Gosched would not be enough, for two reasons:
//
//   - While any goroutine is runnable, Go polls the network only every 10 ms.
//   - The goroutines that handle a write call Gosched too. Each call would give the core back to the slow op for
//     several milliseconds.
func (p *pauses) shareCore() {
	if p.inRealTime && runtime.GOMAXPROCS(0) == 1 {
		time.Sleep(time.Millisecond) // One millisecond is the shortest sleep that Go offers in an otherwise idle process.
	}
}

// isolate leaves only the current replica's work items in p. The applier can then pause that replica and serve other
// shards. Earlier items are already applied, so isolate commits them. Later items go back into the applier's queue.
// The result is false after an error that stops the store.
func (a *applier) isolate(p *progress) bool {
	first, end := p.runsOf(p.applying())
	if end < len(p.jobs) {
		a.postpone(p.jobs[end:])
		p.jobs, p.open = p.jobs[:end], end
	}
	return first == 0 || a.complete(p, first)
}

// The applier pauses a slow work item so that other shards can run. But one large item can use up the whole size
// limit of the applier's queue. The worker could then queue nothing for those shards. So if j is larger than a batch,
// leaveQueue stops counting j against the limit.
func (a *applier) leaveQueue(j *job) {
	if bytes := j.run.Bytes(); bytes > a.batchBytes && !j.uncounted {
		j.uncounted = true
		a.queued.Add(-int64(bytes))
		a.worker.inbox.post(queueHasRoom{})
	}
}

// queueHasRoom is an event that invites the worker to queue more work for the applier. The applier sends it after
// exempting a large, slow work item from the queue's size limit.
type queueHasRoom struct{}

func (queueHasRoom) handle(w *worker) { w.submitBacklog() }

// postpone puts work items back at the front of the applier's queue.
func (a *applier) postpone(jobs []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	a.jobs.items = slices.Insert(a.jobs.items, 0, jobs...)
	a.pauses.postponed = true
}

// While a slow shard is paused, some queued work items may pass it and run first. takePassing removes those items
// from the applier's queue, and returns them.
func (a *applier) takePassing() (passing []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	blocked := false
	a.jobs.items = slices.DeleteFunc(a.jobs.items, func(j job) bool {
		passes := false
		switch j.task.(type) {
		// A reviewSplit task stays in the queue, but does not block the items behind it. It works from the split's
		// state at the time when it runs, so a delay is harmless.
		case reviewSplit:
		// A dropPin task only releases a backup's snapshot, and uses no state machine. So it may run while a shard is
		// paused in the middle of applying an entry.
		case dropPin:
			passes = !blocked
		default:
			blocked = blocked || j.replica == nil
			passes = !blocked && a.mayPass(j.replica.shard)
		}
		if passes {
			passing = append(passing, j)
		}
		return passes
	})
	return passing
}

func (a *applier) mayPass(id ident.ShardID) bool {
	for i := range a.pauses.depth + 1 {
		if a.progress[i].applying().shard == id {
			return false
		}
	}
	return a.pauses.counts[id] < a.pauses.counts[a.progress[0].applying().shard]
}
