package store

import (
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

// pauses lets the jobs of other shards overtake a job whose entries take long to apply.
//
// One op may take seconds (C11), and a store may have a single applier for all its shards. A state machine therefore
// calls Pause every few milliseconds, even in the middle of an op. The applier then
//
//  1. commits and answers the jobs of other shards that the batch already holds,
//  2. returns the jobs that it has not begun to its mailbox, and
//  3. executes the jobs in the mailbox that may overtake, in batches of their own.
//
// Invariants:
//
//   - The jobs of one shard keep their order, and no job begins while a job of the same shard is paused. A state
//     machine thus applies the same entries with the same results, wherever it pauses.
//   - The batch holds nothing of a paused state machine, whose writes are still in the machine's overlay.
//   - No job overtakes a task without a replica, because such a task may concern any shard. Two frequent tasks are
//     exempt: dropping a backup's snapshot, and reviewing a split (see takePassing).
//   - A shard may overtake only while it has worked less than the job that paused first. This ensures that the paused
//     job ends.
type pauses struct {
	depth int // the number of jobs that are currently paused
	// counts holds how often each shard has called Pause since the outermost batch began.
	counts map[ident.ShardID]int
	// postponed says that a pause has returned jobs to the mailbox, so runOnce must drain the mailbox again.
	postponed bool
	// inRealTime is false in the simulator, which runs the store through a StepDriver.
	inRealTime bool
}

var errFaultInPause = errors.New("the store has failed during a pause")

// Pause implements fsm.Pauser.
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

// shareCore sleeps briefly if the store has only one core, so that other goroutines can deliver the jobs that may
// overtake the paused job. Yielding is not enough. While a goroutine is runnable, Go polls the network only every 10
// ms. Also, each goroutine on a write's path that yields would have to wait for the applier's next pause.
func (p *pauses) shareCore() {
	if p.inRealTime && runtime.GOMAXPROCS(0) == 1 {
		time.Sleep(time.Millisecond) // an idle Go process cannot sleep for less
	}
}

// isolate reduces p to the batch's jobs for the replica that is currently applying. It commits the earlier jobs and
// postpones the later ones. It returns false after a fault.
func (a *applier) isolate(p *progress) bool {
	first, end := p.runsOf(p.applying())
	if end < len(p.jobs) {
		a.postpone(p.jobs[end:])
		p.jobs, p.open = p.jobs[:end], end
	}
	return first == 0 || a.complete(p, first)
}

// leaveQueue subtracts a paused job's bytes from a.queued if the job is larger than a batch. Such a job could fill
// the queue alone, and the worker would then hold back the jobs that may overtake the paused job.
func (a *applier) leaveQueue(j *job) {
	if bytes := j.run.Bytes(); bytes > a.batchBytes && !j.uncounted {
		j.uncounted = true
		a.queued.Add(-int64(bytes))
		a.worker.inbox.post(queueHasRoom{})
	}
}

// queueHasRoom tells the worker that the applier can take more jobs, although the current job has not ended.
type queueHasRoom struct{}

func (queueHasRoom) handle(w *worker) { w.submitBacklog() }

// postpone puts jobs before all others in the mailbox.
func (a *applier) postpone(jobs []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	a.jobs.items = slices.Insert(a.jobs.items, 0, jobs...)
	a.pauses.postponed = true
}

// takePassing removes from the mailbox the jobs that may overtake the paused jobs, and returns them.
func (a *applier) takePassing() (passing []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	blocked := false
	a.jobs.items = slices.DeleteFunc(a.jobs.items, func(j job) bool {
		passes := false
		switch j.task.(type) {
		case reviewSplit: // this task carries no state, so delaying it is harmless
		case dropPin: // this task uses no state machine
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
